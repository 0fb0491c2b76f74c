package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// listOffsets sends one request per timestamp for partition 0.
func (c *client) listOffsets(version int16, topic string, timestamps ...int64) string {
	c.t.Helper()
	var found []string
	for _, ts := range timestamps {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Version = version
		req.ReplicaID = -1
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = ts
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
			Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p},
		})
		got := do(c, req).Topics[0].Partitions[0]
		found = append(found,
			fmt.Sprintf("%v:%d@%d", codeName(got.ErrorCode), got.Offset, got.Timestamp))
	}
	return strings.Join(found, " ")
}

func TestListOffsetsFindsByTime(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	for _, ts := range []int64{100, 200, 150} {
		c.produce("t", 0, batchOf(t, protocol.BatchSpec{
			ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, BaseTimestamp: ts,
		}, 1, 10))
	}
	for _, row := range []struct {
		version int16
		ts      []int64
		want    string
	}{
		{7, []int64{100, 150, 200, 201}, "0:0@100 0:1@200 0:1@200 0:-1@-1"},
		{11, []int64{-1, -2, -3, -4, -5, -6, -7},
			"0:3@-1 0:0@-1 0:1@200 0:0@-1 0:-1@-1 0:-1@-1 UNSUPPORTED_VERSION:-1@-1"},
		{10, []int64{-5, -6}, "0:-1@-1 UNSUPPORTED_VERSION:-1@-1"},
		{8, []int64{-4, -5}, "0:0@-1 UNSUPPORTED_VERSION:-1@-1"},
		{6, []int64{-2, -3}, "0:0@-1 UNSUPPORTED_VERSION:-1@-1"},
		{1, []int64{-1, -2}, "0:3@-1 0:0@-1"},
	} {
		if got := c.listOffsets(row.version, "t", row.ts...); got != row.want {
			t.Errorf("v%d %v: got %s, want %s", row.version, row.ts, got, row.want)
		}
	}
}

// A duplicate partition gets one error. An invalid isolation level fails every entry.
func TestListOffsetsRejectsDuplicates(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 2)
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 7
	req.ReplicaID = -1
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = "t"
	for _, index := range []int32{0, 1, 0, 0} {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = index
		p.Timestamp = -1
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	show := func() string {
		var rows []string
		for _, p := range do(c, req).Topics[0].Partitions {
			rows = append(rows, fmt.Sprintf("%d:%v", p.Partition, codeName(p.ErrorCode)))
		}
		return strings.Join(rows, " ")
	}
	if got := show(); got != "0:INVALID_REQUEST 1:0" {
		t.Errorf("got %s", got)
	}
	req.IsolationLevel = 4
	if got := show(); got != "0:UNKNOWN_SERVER_ERROR 1:UNKNOWN_SERVER_ERROR "+
		"0:UNKNOWN_SERVER_ERROR 0:UNKNOWN_SERVER_ERROR" {
		t.Errorf("isolation level 4: got %s", got)
	}
}

func TestDeleteRecordsRaisesTheStart(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 2)
	c.createTopic("compacted", 1, "cleanup.policy=compact")
	c.produce("t", 0, batch(t, 10, 10))
	request := func(rows ...kmsg.DeleteRecordsRequestTopic) string {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Version = 2
		req.TimeoutMillis = 5000
		req.Topics = rows
		var got []string
		for _, topic := range do(c, req).Topics {
			for _, p := range topic.Partitions {
				got = append(got, fmt.Sprintf("%s-%d %v:%d",
					topic.Topic, p.Partition, codeName(p.ErrorCode), p.LowWatermark))
			}
		}
		return strings.Join(got, ", ")
	}
	row := func(topic string, index int32, offset int64) kmsg.DeleteRecordsRequestTopic {
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Partition = index
		p.Offset = offset
		return kmsg.DeleteRecordsRequestTopic{
			Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{p},
		}
	}
	for _, step := range []struct {
		rows []kmsg.DeleteRecordsRequestTopic
		want string
	}{
		{[]kmsg.DeleteRecordsRequestTopic{row("t", 0, 4)}, "t-0 0:4"},
		{[]kmsg.DeleteRecordsRequestTopic{row("t", 0, 2)}, "t-0 0:4"},
		{[]kmsg.DeleteRecordsRequestTopic{row("t", 0, 5), row("t", 0, 6)}, "t-0 0:6"},
		{[]kmsg.DeleteRecordsRequestTopic{row("t", 0, 11), row("t", 1, -2)},
			"t-0 OFFSET_OUT_OF_RANGE:-1, t-1 OFFSET_OUT_OF_RANGE:-1"},
		{[]kmsg.DeleteRecordsRequestTopic{row("nope", 0, 1), row("t", 5, 1),
			row("compacted", 0, 0)}, "nope-0 UNKNOWN_TOPIC_OR_PARTITION:-1, t-5 " +
			"UNKNOWN_TOPIC_OR_PARTITION:-1, compacted-0 POLICY_VIOLATION:-1"},
		{[]kmsg.DeleteRecordsRequestTopic{row("t", 0, -1)}, "t-0 0:10"},
	} {
		if got := request(step.rows...); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
	if got := c.listOffsets(7, "t", -2); got != "0:10@-1" {
		t.Errorf("earliest offset: %s", got)
	}
	if got := formatFetch(do(c, fetchRequest(11, "t", 9, 0))); got != "t-0 OFFSET_OUT_OF_RANGE:0" {
		t.Errorf("fetch below the start: %s", got)
	}
}

func TestOffsetForLeaderEpoch(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	c.produce("t", 0, batch(t, 5, 10))
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Version = 4
	req.ReplicaID = -1
	topic := kmsg.NewOffsetForLeaderEpochRequestTopic()
	topic.Topic = "t"
	for _, row := range [][3]int32{{0, -1, 0}, {0, -1, 7}, {0, -1, -1}, {0, 9, 0}, {3, -1, 0}} {
		p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		p.Partition = row[0]
		p.CurrentLeaderEpoch = row[1]
		p.LeaderEpoch = row[2]
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	var got []string
	for _, p := range do(c, req).Topics[0].Partitions {
		got = append(got,
			fmt.Sprintf("%v:%d@%d", codeName(p.ErrorCode), p.EndOffset, p.LeaderEpoch))
	}
	equal(t, "ends", strings.Join(got, " "),
		"0:5@0 0:-1@-1 0:-1@-1 UNKNOWN_LEADER_EPOCH:-1@-1 UNKNOWN_TOPIC_OR_PARTITION:-1@-1")
}

func TestDescribeProducers(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	c.produce("t", 0, batchOf(t, protocol.BatchSpec{
		ProducerID: 12, ProducerEpoch: 3, BaseSequence: 7, BaseTimestamp: 1234,
	}, 5, 10))
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, name := range []string{"t", "nope", "a b"} {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{
			Topic: name, Partitions: []int32{0, 9},
		})
	}
	resp := do(c, req)
	p := resp.Topics[0].Partitions[0]
	if len(p.ActiveProducers) != 1 {
		t.Fatalf("got %+v", p)
	}
	a := p.ActiveProducers[0]
	got := fmt.Sprint(a.ProducerID, a.ProducerEpoch, a.LastSequence, a.LastTimestamp,
		a.CoordinatorEpoch, a.CurrentTxnStartOffset)
	if want := "12 3 11 1234 -1 -1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for i, want := range []int16{
		kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicOrPartition.Code,
		kerr.InvalidTopicException.Code,
	} {
		p := resp.Topics[i].Partitions[1]
		if p.ErrorCode != want || (p.ErrorMessage != nil) != (i > 0) {
			t.Errorf("row %d: error %d, message %v", i, p.ErrorCode, p.ErrorMessage)
		}
	}
}
