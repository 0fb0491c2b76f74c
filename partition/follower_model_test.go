package partition

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// replicaOnDisk is the partition t-0 in a log directory of its own.
type replicaOnDisk struct {
	*Partition
	node   *node
	disk   *vfs.Mem
	faults *faultSwitch
}

func openReplica(t testing.TB, disk *vfs.Mem, cfg *config.Topic) *replicaOnDisk {
	t.Helper()
	r := &replicaOnDisk{disk: disk, faults: &faultSwitch{}}
	r.node = open(t, vfs.Inject(disk, r.faults.inject), cfg)
	var err error
	r.Partition, err = r.node.Create("t", protocol.UUID{1}, 0, cfg, start)
	must(t, err)
	must(t, r.Err())
	return r
}

// crash reopens the replica after a power failure, or after a kill if rng is nil.
func (r *replicaOnDisk) crash(t testing.TB, rng *rand.Rand) *replicaOnDisk {
	t.Helper()
	disk := r.disk.CrashClone(rng)
	r.node.Abandon()
	return openReplica(t, disk, r.node.topic)
}

// fetchFrom runs one round of replication and reports whether the replica has caught up.
func (r *replicaOnDisk) fetchFrom(t testing.TB, leader *Partition, maxBytes int) bool {
	t.Helper()
	o := leader.Offsets()
	must(t, r.Follow(o.LeaderEpoch))
	f := NewFollower(r.Partition, o.LeaderEpoch)
	at, err := f.Position()
	must(t, err)
	res, err := leader.Read(ReadRequest{
		Offset: at.End, MaxBytes: maxBytes, MinOne: true, Isolation: ReadLogEnd,
		CurrentLeaderEpoch: o.LeaderEpoch, LastFetchedEpoch: at.LastEpoch,
	})
	end := int64(-1)
	switch {
	case isCode(err, kerr.OffsetOutOfRange) && at.End > o.End:
		err = f.Truncate(o.End, start)
	case isCode(err, kerr.OffsetOutOfRange):
		err = f.Restart(o.Start, start)
	case err == nil && res.Diverging != nil:
		must(t, f.DivergedInGap(*res.Diverging, res.Gap, start))
		err = f.DropUnmatched(res.LogStart, start)
	case err == nil:
		var records bytes.Buffer
		_, err = res.Slice.WriteTo(&records)
		res.Slice.Release()
		must(t, err)
		end, err = f.Append(Fetched{records.Bytes(), res.HW, res.LogStart, res.Removals}, start)
	}
	must(t, err)
	return end == o.End
}

// catchUp replicates until the replica has the leader's batches and high watermark.
func (r *replicaOnDisk) catchUp(t testing.TB, leader *Partition) {
	t.Helper()
	for i := 0; !r.fetchFrom(t, leader, 500); i++ {
		if i > 1000 {
			t.Fatalf("stuck at %+v, the leader has %+v", r.Offsets(), leader.Offsets())
		}
	}
	got := r.Offsets()
	want := leader.Offsets()
	from := max(got.Start, want.Start)
	if got.HW < want.HW || got.Start < want.Start ||
		!bytes.Equal(logBytes(t, r.Partition, from), logBytes(t, leader, from)) {
		t.Fatalf("log %+v differs from the leader's %+v\n%s", got, want, r.node.logs)
	}
}

func logBytes(t testing.TB, p *Partition, from int64) (all []byte) {
	t.Helper()
	for b, err := range p.Batches(from) {
		must(t, err)
		all = append(all, b...)
	}
	return all
}

// checkDerived compares the derived state with a replay of the log. If whole is not set, the log
// may have lost its beginning, and only what a partial replay shows is compared.
func (r *replicaOnDisk) checkDerived(t testing.TB, whole bool, what string) {
	t.Helper()
	o := r.Offsets()
	table := idempotence.New()
	var aborted controlmarkers.Index
	abortMarkers := map[int64]int64{}
	fail := func(format string, args ...any) {
		t.Helper()
		t.Fatalf("%s: %+v: %s\n%s", what, o, fmt.Sprintf(format, args...), r.node.logs)
	}
	for b, err := range r.Batches(r.log.First()) {
		must(t, err)
		h := b.Header()
		must(t, b.CheckCRC())
		must(t, replayBatch(table, b, &h, start.UnixMilli(), addAbortedTo(&aborted)))
		if h.Control() {
			abortMarkers[h.BaseOffset] = h.ProducerID
		}
		// A crash may restore deleted records without their epochs.
		at := r.epochs.get().at(h.LastOffset())
		if h.LastOffset() >= o.Start && at != h.LeaderEpoch && (whole || at >= 0) {
			fail("batch %d has epoch %d: %v", h.BaseOffset, h.LeaderEpoch, r.epochs.get())
		}
	}
	index, err := r.producers.txns.entriesIn(0, math.MaxInt64)
	must(t, err)
	for _, a := range index {
		if abortMarkers[a.Last] != a.ProducerID {
			fail("%+v has no marker", a)
		}
	}
	if !whole {
		return
	}
	if !slices.Equal(index, aborted) {
		fail("aborted %v, want %v", index, aborted)
	}
	if got, want := inspect(r.Partition, dump), dump(table); got != want {
		fail("producers\n%s\nwant\n%s", got, want)
	}
	for _, a := range aborted {
		if a.Last >= o.HW && a.First < o.LSO {
			fail("%+v is stable although its marker is not committed", a)
		}
	}
}

// appendRandom appends plain, idempotent and transactional batches and markers.
func appendRandom(t testing.TB, p *Partition, rng *rand.Rand, batches int) {
	t.Helper()
	for range batches {
		pid := rng.Int64N(5)
		s := spec{
			pid: pid, txn: pid > 1, n: 1 + rng.IntN(3), seq: rng.Int32N(99),
			value: strings.Repeat("v", 1+rng.IntN(60)),
		}
		if s.txn && rng.IntN(3) == 0 {
			endTxn(t, p, pid, 0, rng.IntN(3) == 0)
			continue
		}
		r := s.request(t)
		r.Origin = OriginCoordinator // no sequence numbers to keep
		_, err := p.Append(r)
		must(t, err)
	}
}

// leadWithISR leads p with the given in-sync replicas. Unless it is alone, nothing is committed.
func leadWithISR(t testing.TB, p *Partition, epoch int32, isr ...int32) {
	t.Helper()
	must(t, p.Lead(epoch, []int32{1, 2}, isr))
}

// Three replicas elect leaders at random, clean or not, and restart and crash. The derived state of
// each always equals a replay, and a follower that catches up has the leader's bytes.
func TestFollowersMatchLeaderAndReplay(t *testing.T) {
	for seed := range searchSize[uint64](12, 12, 150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 11))
			trims := seed%3 == 0
			cfg := smallSegments(t, "internal.segment.bytes", fmt.Sprint(700<<(seed%4)))
			var all [3]*replicaOnDisk
			for i := range all {
				all[i] = openReplica(t, vfs.NewMem(), cfg)
			}
			leader := 0
			epoch := int32(0)
			elect := func(i int) {
				leader = i
				epoch++
				leadWithISR(t, all[i].Partition, epoch, []int32{1, 2}[:1+rng.IntN(2)]...)
			}
			elect(0)
			for step := range 150 {
				i := rng.IntN(len(all))
				op := rng.IntN(20)
				r := all[i]
				l := all[leader].Partition
				switch {
				case op < 3:
					elect(i)
				case op < 8:
					i = leader
					appendRandom(t, l, rng, 1+rng.IntN(8))
				case op < 12 && i != leader:
					r.fetchFrom(t, l, 1+rng.IntN(900))
				case op < 15 && i != leader:
					r.catchUp(t, l)
				case op == 15:
					must(t, r.sync(rng.IntN(2) == 0))
					must(t, r.node.checkpointAll())
				case op == 16:
					all[i] = r.crash(t, []*rand.Rand{rng, nil}[rng.IntN(2)])
				case op == 17:
					r.node.close()
					all[i] = openReplica(t, r.disk, cfg)
				case op == 18 && trims:
					_, err := l.DeleteRecords(rng.Int64N(l.Offsets().HW + 1))
					must(t, err)
					must(t, r.applyRetention(start))
				}
				if all[i] != r && (i == leader && op >= 16) {
					elect(i)
				}
				all[i].checkDerived(t, !trims, fmt.Sprint("step ", step, ", operation ", op))
			}
		})
	}
}

// A follower loses power before each operation of a cut and of the appends and syncs after it. It
// recovers with state that matches its log. It does so again after it has copied more and lost
// power once more, which a stale recovery point, snapshot or epoch would prevent.
func TestPowerFailureAtEachOperationOfACut(t *testing.T) {
	for seed := range searchSize[uint64](4, 4, 24) {
		rng := rand.New(rand.NewPCG(seed, 12))
		restart := seed%4 == 3
		cfg := smallSegments(t, "internal.segment.bytes", fmt.Sprint(900<<(seed%2*2)))
		leader := openReplica(t, vfs.NewMem(), cfg)
		r := openReplica(t, vfs.NewMem(), cfg)
		leadWithISR(t, r.Partition, 1, 1)
		appendRandom(t, r.Partition, rng, 15)
		leader.catchUp(t, r.Partition)
		for epoch := range int32(2) {
			leadWithISR(t, r.Partition, 2+epoch, 1)
			appendRandom(t, r.Partition, rng, 10)
		}
		must(t, r.sync(true))
		must(t, r.node.checkpointAll())
		leadWithISR(t, leader.Partition, 5, 1)
		appendRandom(t, leader.Partition, rng, 40)
		if restart {
			_, err := leader.DeleteRecords(r.Offsets().End + 5)
			must(t, err)
		}

		var mu sync.Mutex
		var disks []*vfs.Mem
		var ops []vfs.Op
		cloneRNG := rand.New(rand.NewPCG(seed, 13))
		r.faults.set(func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind.Changes() {
				disks = append(disks, r.disk.CrashClone(cloneRNG))
				ops = append(ops, op)
			}
			return nil
		})
		r.catchUp(t, leader.Partition)
		must(t, r.sync(true))
		must(t, r.node.checkpointAll())
		r.faults.set(nil)
		for i := 0; i < len(disks); i += testenv.Size(5, 1) {
			what := fmt.Sprint("seed ", seed, ", before ", ops[i].Kind, " ", ops[i].Name)
			r := openReplica(t, disks[i], cfg)
			r.checkDerived(t, !restart, what)
			r.catchUp(t, leader.Partition)
			r = r.crash(t, rng)
			r.checkDerived(t, !restart, what+", second crash")
			r.catchUp(t, leader.Partition)
			r.node.Abandon()
		}
	}
}
