package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/network"
	"oncelog/protocol"
)

// Repeated names get results until the response budget is spent, and INVALID_REQUEST after that. A
// name that appears once always gets its result.
func TestRepeatedNamesAreLimitedByResponseBudget(t *testing.T) {
	c := startWithLargeResources(t)
	size := 0 // of the last response
	request := func(req kmsg.Request) kmsg.Response {
		c.send(req)
		_, body := c.frame()
		size = len(body)
		resp := req.ResponseKind()
		resp.SetVersion(req.GetVersion())
		if resp.IsFlexible() {
			body = body[1:]
		}
		if err := resp.ReadFrom(body); err != nil {
			t.Fatal(err)
		}
		return resp
	}
	for name, send := range repeatingRequests {
		t.Run(name, func(t *testing.T) {
			if name != "DescribeGroups" && name != "OffsetFetch" && !testenv.Exhaustive() {
				t.Skip("needs tens of thousands of results to spend the budget")
			}
			got := send(request)
			if size > network.MaxRepeatedBytes*5/4 {
				t.Errorf("response of %d bytes", size)
			}
			last := len(got) - 1
			switch rejected := slices.Index(got, kerr.InvalidRequest.Code); {
			case got[0] != 0 || got[last] != 0:
				t.Errorf("first occurrences: errors %d, %d", got[0], got[last])
			case rejected < 2:
				t.Errorf("first rejection at index %d", rejected)
			case slices.ContainsFunc(got[rejected:last], func(code int16) bool {
				return code != kerr.InvalidRequest.Code
			}):
				t.Errorf("a result follows a rejection: %v", slices.Compact(got))
			}
		})
	}
}

func startWithLargeResources(t *testing.T) *client {
	_, c, _ := startGroups(t)
	c.createTopic("wide", 200)
	for pid := range int64(30) {
		c.produce("t", 0, batchOf(t, protocol.BatchSpec{ProducerID: pid}, 1, 10))
	}
	join := joinRequest(3, "g", "")
	join.SessionTimeoutMillis = 60_000
	joined := do(c, join)
	do(c, syncRequest("g", joined.MemberID, joined.Generation, strings.Repeat("x", 500_000)))
	commit := offsetCommit(8, "offsets", "", -1, 1, "t", 0, "t", 1)
	for i := range commit.Topics {
		for j := range commit.Topics[i].Partitions {
			commit.Topics[i].Partitions[j].Metadata = kmsg.StringPtr(strings.Repeat("m", 4000))
		}
	}
	do(c, commit)
	pid, epoch := c.initProducer("txn")
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.Version = 3
	add.TransactionalID = "txn"
	add.ProducerID = pid
	add.ProducerEpoch = epoch
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "wide"}}
	for i := range int32(200) {
		add.Topics[0].Partitions = append(add.Topics[0].Partitions, i)
	}
	do(c, add)
	return c
}

type roundTripper func(kmsg.Request) kmsg.Response

// repeatingRequests each repeat a large resource, and return the error codes of all results. The
// last code belongs to a name that appears once.
var repeatingRequests = map[string]func(request roundTripper) []int16{
	"DescribeConfigs": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Version = 1
		req.Resources = slices.Repeat([]kmsg.DescribeConfigsRequestResource{
			{ResourceType: topicResource, ResourceName: "t"},
		}, 30_000)
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: topicResource, ResourceName: "wide",
		})
		for _, r := range request(req).(*kmsg.DescribeConfigsResponse).Resources {
			codes = append(codes, r.ErrorCode)
		}
		return codes
	},
	"DescribeGroups": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Version = 5
		req.Groups = append(slices.Repeat([]string{"g"}, 200), "offsets")
		for _, g := range request(req).(*kmsg.DescribeGroupsResponse).Groups {
			codes = append(codes, g.ErrorCode)
		}
		return codes
	},
	"DescribeTransactions": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrDescribeTransactionsRequest()
		req.TransactionalIDs = slices.Repeat([]string{"txn"}, 50_000)
		for _, x := range request(req).(*kmsg.DescribeTransactionsResponse).TransactionStates {
			codes = append(codes, x.ErrorCode)
		}
		return append(codes, 0)
	},
	"DescribeProducers": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = []kmsg.DescribeProducersRequestTopic{
			{Topic: "t", Partitions: append(make([]int32, 50_000), 1)},
		}
		for _, p := range request(req).(*kmsg.DescribeProducersResponse).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		return codes
	},
	"OffsetFetch of everything": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = 8
		req.Groups = slices.Repeat([]kmsg.OffsetFetchRequestGroup{{Group: "offsets"}}, 20_000)
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: "g"})
		for _, g := range request(req).(*kmsg.OffsetFetchResponse).Groups {
			codes = append(codes, g.ErrorCode)
		}
		return codes
	},
	"OffsetFetch": func(request roundTripper) (codes []int16) {
		req := kmsg.NewPtrOffsetFetchRequest()
		g := kmsg.OffsetFetchRequestGroup{
			Group: "offsets",
			Topics: []kmsg.OffsetFetchRequestGroupTopic{
				{Topic: "t", Partitions: make([]int32, 2_000)},
			},
		}
		req.Version = 8
		req.Groups = slices.Repeat([]kmsg.OffsetFetchRequestGroup{g}, 20)
		for _, g := range request(req).(*kmsg.OffsetFetchResponse).Groups {
			codes = append(codes, g.ErrorCode)
		}
		return append(codes, 0)
	},
}
