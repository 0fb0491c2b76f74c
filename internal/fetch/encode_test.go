package fetch

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

func TestFetchEncodesLikeKmsg(t *testing.T) {
	rack := "r"
	for version := int16(4); version <= 18; version++ {
		resp := &Response{}
		resp.FetchResponse.Default()
		resp.Version = version
		resp.SessionID = 77
		resp.ErrorCode = 5
		want := kmsg.NewFetchResponse()
		want.Version = version
		want.SessionID = 77
		want.ErrorCode = 5
		entry := func(topic string, index int32, result partition.ReadResult) Entry {
			target := Target{Topic: topic, TopicID: [16]byte{topic[0]}, Partition: index}
			return Entry{Target: target, Result: result, Leader: -1, LeaderEpoch: -1}
		}
		aborted := []partition.AbortedTxn{{ProducerID: 4, FirstOffset: 5}}
		diverging := &partition.EpochEnd{Epoch: 1, EndOffset: 1 << 40}
		entries := []Entry{
			entry("a", 0, partition.ReadResult{HW: 9, LSO: 8, LogStart: 2}),
			entry("a", 3, partition.ReadResult{HW: 9, LSO: 8, Aborted: aborted}),
			entry("b", 0, partition.ReadResult{}),
			entry("b", 1, partition.ReadResult{}),
			entry("b", 2, partition.ReadResult{Diverging: diverging, Gap: 7}),
			entry("b", 4, partition.ReadResult{}),
		}
		entries[0].Redirect(3)
		entries[2].Fail(3)
		entries[2].Unresolved = true
		entries[3].Fail(6)
		entries[3].Leader = 2
		entries[3].LeaderEpoch = 300
		entries[5].omit = true
		resp.Entries = entries
		if version >= 16 {
			for _, r := range []*string{nil, &rack} {
				b := kmsg.NewFetchResponseBroker()
				b.NodeID = 2
				b.Host = strings.Repeat("host", 60)
				b.Port = 9092
				b.Rack = r
				resp.Brokers = append(resp.Brokers, b)
			}
			want.Brokers = resp.Brokers
		}
		for _, i := range []int{0, 1, 3, 4, 2} { // the unresolved entry comes last
			e := entries[i]
			if n := len(want.Topics); n == 0 || want.Topics[n-1].Topic != e.Topic {
				topic := kmsg.NewFetchResponseTopic()
				topic.Topic = e.Topic
				topic.TopicID = e.TopicID
				want.Topics = append(want.Topics, topic)
			}
			last := &want.Topics[len(want.Topics)-1]
			last.Partitions = append(last.Partitions, kmsgPartition(e))
		}
		if got := resp.AppendTo(nil); !bytes.Equal(got, want.AppendTo(nil)) {
			t.Errorf("v%d:\n got %x\nwant %x", version, got, want.AppendTo(nil))
		}
	}
}

// kmsgPartition returns e as kmsg represents it.
func kmsgPartition(e Entry) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition = e.Partition
	p.ErrorCode = e.ErrorCode
	if e.Redirected {
		p.PreferredReadReplica = 3
	}
	p.HighWatermark = e.Result.HW
	p.LastStableOffset = e.Result.LSO
	p.LogStartOffset = e.Result.LogStart
	p.CurrentLeader.LeaderID = e.Leader
	p.CurrentLeader.LeaderEpoch = e.LeaderEpoch
	p.RecordBatches = []byte{}
	if e.Unresolved {
		p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	for _, a := range e.Result.Aborted {
		p.AbortedTransactions = append(p.AbortedTransactions,
			kmsg.FetchResponseTopicPartitionAbortedTransaction{
				ProducerID: a.ProducerID, FirstOffset: a.FirstOffset,
			})
	}
	if d := e.Result.Diverging; d != nil {
		p.DivergingEpoch.Epoch = d.Epoch
		p.DivergingEpoch.EndOffset = d.EndOffset
	}
	if e.Result.Gap != 0 {
		p.UnknownTags.Set(101, []byte{7: byte(e.Result.Gap)})
	}
	return p
}
