package activity

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/fetch"
	"oncelog/network"
	"oncelog/protocol/report"
)

// namesIn returns the group and the transactional id that a request acts for. Describe requests
// yield neither.
func namesIn(body kmsg.Request) (group, txn string) {
	switch req := body.(type) {
	case *kmsg.ProduceRequest:
		return "", orEmpty(req.TransactionID)
	case *kmsg.FetchRequest:
	case *kmsg.FindCoordinatorRequest:
		key := req.CoordinatorKey
		if len(req.CoordinatorKeys) == 1 {
			key = req.CoordinatorKeys[0]
		}
		switch req.CoordinatorType {
		case 0:
			return key, ""
		case 1:
			return "", key
		}
	case *kmsg.JoinGroupRequest:
		return req.Group, ""
	case *kmsg.SyncGroupRequest:
		return req.Group, ""
	case *kmsg.HeartbeatRequest:
		return req.Group, ""
	case *kmsg.OffsetCommitRequest:
		return req.Group, ""
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return req.Group, ""
	case *kmsg.StreamsGroupHeartbeatRequest:
		return req.Group, ""
	case *kmsg.ShareGroupHeartbeatRequest:
		return req.GroupID, ""
	case *kmsg.ShareFetchRequest:
		return orEmpty(req.GroupID), ""
	case *kmsg.ShareAcknowledgeRequest:
		return orEmpty(req.GroupID), ""
	case *kmsg.InitProducerIDRequest:
		return "", orEmpty(req.TransactionalID)
	case *kmsg.AddPartitionsToTxnRequest:
		return "", req.TransactionalID
	case *kmsg.AddOffsetsToTxnRequest:
		return req.Group, req.TransactionalID
	case *kmsg.TxnOffsetCommitRequest:
		return req.Group, req.TransactionalID
	case *kmsg.EndTxnRequest:
		return "", req.TransactionalID
	}
	return "", ""
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// isProblem reports whether code is an error that clients do not recover from by themselves.
// Denials are excluded: the access check records them, with their operation.
func isProblem(code int16) bool {
	if code == 0 {
		return false
	}
	switch kerr.TypedErrorForCode(code) {
	case kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.FencedLeaderEpoch,
		kerr.UnknownLeaderEpoch, kerr.NotCoordinator, kerr.CoordinatorLoadInProgress,
		kerr.MemberIDRequired, kerr.RebalanceInProgress, kerr.ConcurrentTransactions,
		kerr.OperationNotAttempted, kerr.TopicAlreadyExists,
		kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed,
		kerr.TransactionalIDAuthorizationFailed, kerr.ClusterAuthorizationFailed:
		return false
	}
	return true
}

func denial(of kmsg.ACLResourceType, name string) report.Cause {
	cause := report.Cause{Kind: report.Denied, Code: kerr.ClusterAuthorizationFailed.Code}
	switch of {
	case kmsg.ACLResourceTypeTopic:
		cause.Topic = name
		cause.Code = kerr.TopicAuthorizationFailed.Code
	case kmsg.ACLResourceTypeGroup:
		cause.Group = name
		cause.Code = kerr.GroupAuthorizationFailed.Code
	case kmsg.ACLResourceTypeTransactionalId:
		cause.TransactionalID = name
		cause.Code = kerr.TransactionalIDAuthorizationFailed.Code
	}
	return cause
}

// An outcome records the errors in one response. The caller must hold the connection's lock.
type outcome struct {
	c *connection
	r *network.Request
}

// of records an error that concerns a topic, or none if both name and id are zero. It returns nil
// if isProblem rejects code.
func (o outcome) of(code int16, message *string, topic string, id [16]byte) *report.Problem {
	if !isProblem(code) {
		return nil
	}
	cause := report.Cause{
		Kind: report.Failed, API: kmsg.NameForKey(o.r.Header.Key), Code: code, Topic: topic,
	}
	if topic == "" && id != noID {
		cause.Topic = o.c.tracker.topicName("", id)
	}
	cause.Group, cause.TransactionalID = namesIn(o.r.Body)
	p := o.c.problem(cause, o.r.Received)
	p.Message = clip(orEmpty(message))
	return p
}

// whole records an error that concerns the whole request.
func (o outcome) whole(code int16, message *string) { o.of(code, message, "", noID) }

// noteResponse records the results in a response. The caller must hold mu.
func (c *connection) noteResponse(r *network.Request) {
	o := outcome{c, r}
	switch resp := r.Response().(type) {
	case *kmsg.ProduceResponse:
		o.produce(resp)
	case interface{ Results() []fetch.Entry }:
		if req := r.Body.(*kmsg.FetchRequest); fetch.ReplicaID(req) < 0 {
			c.noteFetched(r, req, resp.Results())
		}
	case shareResults:
		o.shareFetch(resp)
	case *kmsg.MetadataResponse:
		c.advertised = c.advertised[:0]
		for _, b := range resp.Brokers[:min(len(resp.Brokers), maxAdvertised)] {
			c.advertised = append(c.advertised, address{b.Host, b.Port})
		}
		for i := range resp.Topics {
			t := &resp.Topics[i]
			o.of(t.ErrorCode, nil, orEmpty(t.Topic), noID)
		}
	case *kmsg.ListOffsetsResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				o.of(p.ErrorCode, nil, t.Topic, noID)
			}
		}
	case *kmsg.CreateTopicsResponse:
		for _, t := range resp.Topics {
			o.of(t.ErrorCode, t.ErrorMessage, t.Topic, noID)
		}
	default:
		o.coordinator(resp)
	}
}

// shareResults is a ShareFetch response whose records are still in their files.
type shareResults interface {
	NumResults() int
	Result(i int) (topic [16]byte, bytes int, fetchCode, ackCode int16)
}

func (o outcome) shareFetch(resp shareResults) {
	for i := range resp.NumResults() {
		id, bytes, fetchCode, ackCode := resp.Result(i)
		o.of(fetchCode, nil, "", id)
		o.of(ackCode, nil, "", id)
		if t := o.c.topic("", id, o.r.Received); t != nil {
			t.LastFetch = o.r.Received
			t.Shared = true
			t.FetchedBytes += int64(bytes)
		}
	}
}

func (o outcome) produce(resp *kmsg.ProduceResponse) {
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			out := &t.Partitions[j]
			if p := o.of(out.ErrorCode, out.ErrorMessage, t.Topic, t.TopicID); p != nil {
				p.Partition = out.Partition
				p.Bytes = 0
				if out.ErrorCode == kerr.MessageTooLarge.Code {
					p.Bytes = batchBytes(o.r.Body.(*kmsg.ProduceRequest), i, j, out.Partition)
				}
			}
		}
	}
}

// batchBytes returns the size of the batch at a position of the response, or 0 if the request lists
// its partitions in another order.
func batchBytes(req *kmsg.ProduceRequest, i, j int, partition int32) int64 {
	if i < len(req.Topics) && j < len(req.Topics[i].Partitions) {
		if p := &req.Topics[i].Partitions[j]; p.Partition == partition {
			return int64(len(p.Records))
		}
	}
	return 0
}

func (o outcome) coordinator(response kmsg.Response) {
	switch resp := response.(type) {
	case *kmsg.FindCoordinatorResponse:
		o.whole(resp.ErrorCode, resp.ErrorMessage)
		for _, c := range resp.Coordinators {
			o.whole(c.ErrorCode, c.ErrorMessage)
		}
	case *kmsg.JoinGroupResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.SyncGroupResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.HeartbeatResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.ConsumerGroupHeartbeatResponse:
		o.whole(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.StreamsGroupHeartbeatResponse:
		o.whole(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.ShareGroupHeartbeatResponse:
		o.whole(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.ShareAcknowledgeResponse:
		o.whole(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.InitProducerIDResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.AddOffsetsToTxnResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.EndTxnResponse:
		o.whole(resp.ErrorCode, nil)
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				o.of(p.ErrorCode, nil, t.Topic, noID)
			}
		}
	case *kmsg.OffsetCommitResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				o.of(p.ErrorCode, nil, t.Topic, t.TopicID)
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				o.of(p.ErrorCode, nil, t.Topic, t.TopicID)
			}
		}
	}
}
