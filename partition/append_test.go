package partition

import (
	"context"
	"encoding/binary"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// mutate modifies a batch and recomputes its checksum.
func mutate(b protocol.Batch, f func(protocol.Batch)) protocol.Batch {
	f(b)
	ts := b.Header().MaxTimestamp
	b.SetMaxTimestamp(true, ts+1) // writes the checksum
	b.SetMaxTimestamp(false, ts)
	return b
}

type invalidBatch struct {
	name     string
	topic    []string
	batch    protocol.Batch
	want     *kerr.Error
	logStart int64 // in the response
}

func invalidBatches(t *testing.T) []invalidBatch {
	now := start.UnixMilli()
	hour := time.Hour.Milliseconds()
	withCount := func(s spec, n uint32) protocol.Batch {
		return mutate(s.build(t), func(b protocol.Batch) { binary.BigEndian.PutUint32(b[57:], n) })
	}
	withAttributes := func(bits byte) protocol.Batch {
		return mutate(spec{}.build(t), func(b protocol.Batch) { b[22] |= bits })
	}
	flipped := spec{}.build(t)
	flipped[70] ^= 1
	return []invalidBatch{
		{"base offset", nil, mutate(spec{}.build(t), func(b protocol.Batch) { b.SetBase(1, -1) }),
			kerr.InvalidRecord, 0},
		{"one byte too large", []string{"max.message.bytes", "99"},
			spec{value: strings.Repeat("x", 100-61-10)}.build(t), kerr.MessageTooLarge, -1},
		{"flipped byte", nil, flipped, kerr.CorruptMessage, -1},
		{"record count", nil, withCount(spec{n: 2}, 3), kerr.InvalidRecord, 0},
		{"no records", nil, withCount(spec{}, 0), kerr.InvalidRecord, 0},
		{"control", nil, withAttributes(0x20), kerr.InvalidRecord, 0},
		{"no sequence", nil, spec{pid: 5, seq: -1}.build(t), kerr.InvalidRecord, 0},
		{"transaction without producer", nil, withAttributes(0x10), kerr.InvalidRecord, 0},
		{"unknown codec", nil, withAttributes(7), kerr.InvalidRecord, 0},
		{"undecodable payload",
			nil, mutate(spec{codec: protocol.CodecGzip, value: strings.Repeat("x", 500)}.build(t),
				func(b protocol.Batch) { clear(b[61:]) }), kerr.InvalidRecord, 0},
		{"malformed record", nil, mutate(spec{}.build(t), func(b protocol.Batch) { b[61] += 2 }),
			kerr.InvalidRecord, 0},
		{"timestamp in the future", nil, spec{times: []int64{now + hour + 1}}.build(t),
			kerr.InvalidTimestamp, 0},
		{"timestamp too old", []string{"message.timestamp.before.max.ms", "1000"},
			spec{times: []int64{now - 1001}}.build(t), kerr.InvalidTimestamp, 0},
		{"the smallest timestamp",
			nil, spec{times: []int64{math.MinInt64}}.build(t), kerr.InvalidTimestamp, 0},
		{"append time by the client", []string{"message.timestamp.type", "LogAppendTime"},
			spec{append: true}.build(t), kerr.InvalidTimestamp, 0},
		{"null key", []string{"cleanup.policy", "compact"}, spec{keys: []string{"a", ""}}.build(t),
			kerr.InvalidRecord, 0},
		{"larger than a segment", []string{"internal.segment.bytes", "70"}, spec{}.build(t),
			kerr.RecordListTooLarge, -1},
		{"oversized compressed record", []string{"max.decompressed.message.bytes", "1000"},
			spec{codec: protocol.CodecZstd, value: strings.Repeat("x", 1000)}.build(t),
			kerr.InvalidRecord, 0},
		{"gap in the sequence",
			nil, spec{pid: 9, epoch: 3, seq: 7}.build(t), kerr.OutOfOrderSequenceNumber, 0},
		{"old epoch", nil, spec{pid: 9, epoch: 2, seq: 5}.build(t), kerr.InvalidProducerEpoch, 0},
		{"unverified transaction", nil, spec{pid: 8, txn: true}.build(t), kerr.InvalidTxnState, 0},
	}
}

func TestAppendRejectsInvalidBatches(t *testing.T) {
	for _, tt := range invalidBatches(t) {
		t.Run(tt.name, func(t *testing.T) {
			n := open(t, vfs.NewMem(), topicConfig(t))
			p := n.lead()
			mustProduce(t, p, spec{pid: 9, epoch: 3})
			p.setConfig(topicConfig(t, tt.topic...))
			before, _ := p.Producers()
			a, err := p.Append(AppendRequest{
				Batch: tt.batch, Acks: -1, ExpectEpoch: -1, Now: start,
			})
			wantCode(t, err, tt.want)
			want := Appended{
				BaseOffset: -1, LastOffset: -1, LogAppendTime: -1, LogStart: tt.logStart,
				LeaderEpoch: 0,
			}
			if a != want {
				t.Errorf("result %+v, want %+v", a, want)
			}
			after, _ := p.Producers()
			if p.Offsets().End != 1 || !reflect.DeepEqual(before, after) {
				t.Error("the rejected batch changed the partition")
			}
		})
	}
}

func stored(t *testing.T, p *Partition, offset int64) protocol.Batch {
	t.Helper()
	batches, _, err := read(t, p, ReadRequest{
		Offset: offset, Isolation: ReadLogEnd, CurrentLeaderEpoch: -1,
	})
	if err != nil || len(batches) == 0 {
		t.Fatal(err)
	}
	return batches[0]
}

func TestDuplicateReturnsOriginalOffsets(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	for i := range int32(6) {
		mustProduce(t, p, spec{
			pid: 4, seq: i * 2, n: 2,
			times: []int64{start.UnixMilli() - 50, start.UnixMilli() - 60},
		})
	}
	if _, err := p.DeleteRecords(5); err != nil {
		t.Fatal(err)
	}
	a := mustProduce(t, p, spec{pid: 4, seq: 2, n: 2})
	want := Appended{
		BaseOffset: 2, LastOffset: 3, LogAppendTime: start.UnixMilli() - 50, LogStart: 5,
		LeaderEpoch: 0, Duplicate: true,
	}
	if a != want {
		t.Errorf("%+v, want %+v", a, want)
	}
	if p.Offsets().End != 12 {
		t.Error("appended twice")
	}
	_, err := produce(t, p, spec{pid: 4, seq: 0, n: 2})
	wantCode(t, err, kerr.OutOfOrderSequenceNumber)
}

func TestLeadership(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t, "min.insync.replicas", "2"))
	p, err := n.Create("t", protocol.UUID{1}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	try := func(acks int16, expect int32) error {
		r := spec{}.request(t)
		r.Acks = acks
		r.ExpectEpoch = expect
		_, err := p.Append(r)
		return err
	}
	wantCode(t, try(1, -1), kerr.NotLeaderForPartition)
	// The ISR is below min.insync.replicas, so acks=-1 is rejected and nothing is committed.
	must(t, p.Lead(4, []int32{1, 2, 3}, []int32{1}))
	wantCode(t, try(-1, -1), kerr.NotEnoughReplicas)
	wantCode(t, try(1, 3), kerr.NotLeaderForPartition)
	must(t, try(1, 4))
	if o := p.Offsets(); o.HW != 0 || o.End != 1 {
		t.Errorf("%+v", o)
	}
	wantCode(t, p.Lead(3, []int32{1}, []int32{1}), kerr.FencedLeaderEpoch)
	// min.insync.replicas is capped at the number of replicas.
	mustLead(t, p, 5)
	must(t, try(-1, 5))
	if o := p.Offsets(); o.HW != 2 {
		t.Errorf("%+v", o)
	}
	p.Resign(4)
	if err := try(-1, -1); err != nil {
		t.Error("resigned from an older epoch", err)
	}
	p.Resign(5)
	wantCode(t, try(1, -1), kerr.NotLeaderForPartition)
	_, _, err = p.Verify(1, 0, 0, false, start)
	wantCode(t, err, kerr.NotLeaderForPartition)
	wantCode(t, p.AwaitHW(context.Background(), 1), kerr.NotLeaderForPartition)
}

func TestMarkers(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t, "max.message.bytes", "75"))
	p := n.lead()
	mark := func(r MarkerRequest) error {
		r.ExpectEpoch = -1
		r.Now = start
		_, err := p.WriteMarker(r)
		return err
	}
	must(t, mark(MarkerRequest{ProducerID: 7, Epoch: 3, CoordinatorEpoch: 5, Commit: true}))
	b := stored(t, p, 0)
	want := controlmarkers.Encode(controlmarkers.Marker{Commit: true, CoordinatorEpoch: 5}, 7, 3,
		start.UnixMilli())
	want.SetBase(0, 0)
	if string(b) != string(want) {
		t.Errorf("%x\n%x", b, want)
	}
	wantCode(t, mark(MarkerRequest{ProducerID: 7, Epoch: 2, CoordinatorEpoch: 9}),
		kerr.InvalidProducerEpoch)
	wantCode(t, mark(MarkerRequest{ProducerID: 7, Epoch: 3, CoordinatorEpoch: 4}),
		kerr.TransactionCoordinatorFenced)
	wantCode(t, mark(MarkerRequest{ProducerID: -1, Epoch: 3}), kerr.UnknownServerError)
	wantCode(t, mark(MarkerRequest{ProducerID: 7, Epoch: -1}), kerr.UnknownServerError)
	err := mark(MarkerRequest{ProducerID: 8, Epoch: 0, CoordinatorEpoch: -1, TransactionVersion: 2})
	if err != nil {
		t.Error(err)
	}
}

// A coordinator's records are not validated, and its appends fail once the epoch has ended.
func TestCoordinatorLog(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t, "cleanup.policy", "compact"))
	p := n.lead()
	l := p.CoordinatorLog(0)
	for i := range 3 {
		last, err := l.Append(spec{pid: 3, txn: true, keys: []string{"", ""}}.build(t), 0, 0, start)
		if err != nil || last != int64(2*i+1) {
			t.Fatal(last, err)
		}
	}
	last, err := l.Append(controlmarkers.Encode(controlmarkers.Marker{Commit: true}, 3, 0,
		start.UnixMilli()), 0, 0, start)
	if err != nil || last != 6 {
		t.Fatal(last, err)
	}
	if hw, _ := l.Committed(); hw != 7 {
		t.Error(hw)
	}
	records := 0
	for b, err := range l.Batches(0) {
		if err != nil {
			t.Fatal(err)
		}
		records += int(b.Header().NumRecords)
	}
	if records != 7 {
		t.Error(records)
	}
	mustLead(t, p, 1)
	_, err = l.Append(spec{}.build(t), 0, 0, start)
	wantCode(t, err, kerr.NotLeaderForPartition)
}

// With verification disabled, a transactional batch needs no guard.
func TestVerificationOff(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	_, err := p.Append(spec{pid: 4, txn: true, seq: 3}.request(t))
	wantCode(t, err, kerr.InvalidTxnState)
	n.SetBrokerConfig(brokerConfig(t, "transaction.partition.verification.enable=false"))
	if _, err := p.Append(spec{pid: 4, txn: true, seq: 3}.request(t)); err != nil {
		t.Error(err)
	}
}

// Appending an uncompressed batch allocates nothing.
func TestAppendDoesNotAllocate(t *testing.T) {
	n, err := tryOpen(t, vfs.OS, t.TempDir(), topicConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	p := n.lead()
	sent := spec{n: 10}.build(t)
	batch := make(protocol.Batch, len(sent))
	allocs := testing.AllocsPerRun(200, func() {
		if _, err := p.Append(resetBatch(batch, sent)); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > 0.5 && !testenv.Race {
		t.Errorf("%v allocations", allocs)
	}
}
