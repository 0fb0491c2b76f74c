package survey

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// scriptedReplicas are the logs of t-0 on the nodes 1 to 3. Each word is the record at an offset:
// "k=v", "k=" for a tombstone, or "-" for a gap. The prefix "!" marks an aborted record, "?" one
// of an open transaction, "#" a damaged one, and "+" one that arrives after the first scan.
type scriptedReplicas struct {
	policy string
	logs   [3]string
	scans  int
	trim   int64 // the log start offset from the second read on
}

func (s *scriptedReplicas) Request(
	_ context.Context, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.DescribeClusterRequest:
		return new(kmsg.DescribeClusterResponse), nil
	case *kmsg.MetadataRequest:
		all := []int32{1, 2, 3}
		return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{
			Topic:      new("t"),
			Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: all, ISR: all}},
		}}}, nil
	case *kmsg.DescribeConfigsRequest:
		s.scans = 0
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "cleanup.policy", Value: &s.policy},
			},
		}}}, nil
	case *kmsg.FetchRequest:
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{
			Partitions: []kmsg.FetchResponseTopicPartition{
				s.fetch(node, req.Topics[0].Partitions[0]),
			},
		}}}, nil
	}
	return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{
		Partitions: make([]kmsg.ListOffsetsResponseTopicPartition, 1),
	}}}, nil
}

// fetch returns at most two batches.
func (s *scriptedReplicas) fetch(
	node int32, r kmsg.FetchRequestTopicPartition,
) (got kmsg.FetchResponseTopicPartition) {
	if r.PartitionMaxBytes > 0 {
		s.scans++
	}
	if s.scans > 1 {
		got.LogStartOffset = s.trim
	}
	if r.PartitionMaxBytes > 0 && r.FetchOffset < got.LogStartOffset {
		got.ErrorCode = kerr.NotLeaderForPartition.Code
		return got
	}
	open := false
	n := 0
	for i, word := range strings.Fields(s.logs[node-1]) {
		offset := int64(i)
		if word[0] == '+' && s.scans == 0 {
			break
		}
		got.HighWatermark++
		open = open || word[0] == '?'
		if open {
			continue
		}
		got.LastStableOffset++
		if word == "-" || offset < r.FetchOffset || n == 2 {
			continue
		}
		spec := protocol.BatchSpec{ProducerID: offset, Transactional: word[0] == '!'}
		if word[0] == '!' {
			got.AbortedTransactions = append(got.AbortedTransactions,
				kmsg.FetchResponseTopicPartitionAbortedTransaction{
					ProducerID: offset, FirstOffset: offset,
				})
		}
		key, value, _ := strings.Cut(strings.TrimLeft(word, "!#+"), "=")
		record := protocol.Record{Key: []byte(key), Value: append([]byte(nil), value...)}
		b, _ := protocol.AppendBatch(nil, spec, []protocol.Record{record})
		protocol.Batch(b).SetBase(offset, 0)
		if word[0] == '#' {
			b[len(b)-2]++
		}
		got.RecordBatches = append(got.RecordBatches, b...)
		n++
	}
	return got
}

func TestVerify(t *testing.T) {
	defer func(n int) { maxEntries = n }(maxEntries)
	maxEntries = 2
	const same = "a=1 b=1 !c=1 c=2 d=1 a= e=1"
	for _, c := range []struct {
		policy string
		logs   [3]string
		want   string // the odd node, and each kind, offset and key
	}{
		{"delete", [3]string{same, same, same}, ""},
		{"delete", [3]string{"a=1 b=1 c=1", "a=1 b=1 c=2", "a=1 b=1 c=1"}, "2 record 2"},
		{"delete", [3]string{"a=1 !b=1", "a=1 !b=1", "a=1 b=1"}, "3 record 1"},
		{"delete", [3]string{"- b=1", "a=1 b=1", "a=1 b=1"}, "1 record 0"},
		{"delete", [3]string{"a=1 #b=1", "a=1 b=1", "a=1 b=1"}, "1 record 1"},
		{"delete", [3]string{"a=2 b=1", "a=1 b=2", "a=1 b=1"}, "-1 record 0 record 1"},
		{"delete", [3]string{"a=1", "a=2", "a=3"}, "-1 record 0"},
		{"delete", [3]string{"a=1 ?b=1", "a=1 b=1", "a=1 b=1"}, "1 last-stable-offset 1"},
		{"compact", [3]string{same, "- b=1 - c=2 d=1 a= e=1", "- b=1 - c=2 d=1 - e=1"}, ""},
		{"compact", [3]string{"a=1 - b=1", "- - b=1", "a=1 a= b=1"}, "1 key 0a"},
		{"compact", [3]string{same, same, "a=1 b=1 !c=1 c=2 d=1 - e=1"}, "3 key 0a"},
		{"compact", [3]string{"a=1 !a=2", "a=1 a=2", "a=1 -"}, "2 key 1a"},
		{"compact", [3]string{"a=1 b=1", "a=1 #b=1", "a=1 b=1"}, "2 key 1 key 1b"},
		{"compact", [3]string{"- b=1 +a=2", "a=1 b=1 +a=2", "a=1 b=1 +a=2"}, ""},
	} {
		v, err := Verify(t.Context(), &scriptedReplicas{policy: c.policy, logs: c.logs},
			VerifyOptions{})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range v.Faults {
			got = strconv.Itoa(int(f.Odd)) + f.Error
			for _, d := range f.Differences {
				got += fmt.Sprintf(" %s %d%s", d.Kind, d.Offset, d.Key)
			}
		}
		if got != c.want {
			t.Errorf("%s %q: %q, want %q", c.policy, c.logs, got, c.want)
		}
	}
}

func TestVerifyContinuesWhenRetentionOvertakesIt(t *testing.T) {
	const log = "a=1 a=2 a=3 a=4 a=5"
	v, err := Verify(t.Context(),
		&scriptedReplicas{logs: [3]string{log, log + "0", log}, trim: 3}, VerifyOptions{})
	if err != nil || len(v.Faults) != 1 || v.Faults[0].Odd != 2 || v.Faults[0].Error != "" {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestVerifyKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := strings.Repeat("k=v ", 100)
		began := time.Now()
		last := 0.0
		v, err := Verify(t.Context(), &scriptedReplicas{logs: [3]string{log, log, log}},
			VerifyOptions{
				BytesPerSecond: 1000,
				Progress:       func(done, total int64) { last = float64(done) / float64(total) },
			})
		if err != nil {
			t.Fatal(err)
		}
		if rate := float64(v.Bytes) / time.Since(began).Seconds(); rate < 990 || rate > 1010 ||
			last != 1 || v.Equal != 1 {
			t.Errorf("%.0f bytes a second, progress %v: %+v", rate, last, v)
		}
	})
}
