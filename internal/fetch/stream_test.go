package fetch

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// Whatever a follower sends, no report exceeds what it was sent, and no partition is read twice in
// one response. Each byte of the input is one request or one read.
func FuzzStream(f *testing.F) {
	f.Add([]byte{0x00, 0x03, 0x11, 0x03, 0xf1, 0x04, 0x00, 0x03, 0x02, 0x03})
	f.Fuzz(func(t *testing.T, steps []byte) {
		s := NewStream()
		replica := new(partition.Partition)
		defer s.timer.Stop()
		stopped, stop := context.WithCancel(t.Context())
		stop()
		var resp Response
		sent := map[partition.Subscriber]int64{}
		for id, b := range steps {
			ps := make([]kmsg.FetchRequestTopicPartition, 1)
			p := &ps[0]
			p.Partition = int32(b >> 2 & 3)
			p.FetchOffset = int64(b >> 4)
			req := kmsg.FetchRequest{MaxBytes: 2, MinBytes: int32(b >> 7)}
			switch b & 3 {
			case 1:
				p.PartitionMaxBytes = protocol.StreamAck
				fallthrough
			case 0:
				req.Topics = []kmsg.FetchRequestTopic{{Partitions: ps}}
			case 2:
				req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{
					{Partitions: []int32{p.Partition}},
				}
			default:
				if _, _, ok := s.Await(stopped, &resp); !ok {
					continue
				}
				seen := map[int32]bool{}
				for i := range resp.Entries {
					e := &resp.Entries[i]
					if seen[e.Partition] || e.Replica != nil && e.Offset != sent[e.Subscriber()] {
						t.Fatalf("step %d reads %+v", id, e.Target)
					}
					seen[e.Partition] = true
					sent[e.Subscriber()] = e.Offset + 1
					e.Replica = replica
					e.More = b&4 != 0
					e.Result.Slice.Len = 1
					e.Result.Slice.Next = e.Offset + 1
				}
				s.Advance(&resp)
				continue
			}
			reports, _ := s.Receive(int32(id), &req, nil)
			for _, r := range reports {
				if end, ok := sent[r.Progress.Subscriber]; !ok || r.Progress.Offset > end {
					t.Fatalf("step %d reports %+v", id, r.Progress)
				}
			}
		}
	})
}
