package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// compactedReplicas returns three replicas that only the test compacts. The first one leads.
func compactedReplicas(t *testing.T) (a, b, c *replicaOnDisk) {
	cfg := compactedTopic(t, 300, "delete.retention.ms", "0", "min.cleanable.dirty.ratio", "1")
	open := func() *replicaOnDisk { return openReplica(t, vfs.NewMem(), cfg) }
	a = open()
	b = open()
	c = open()
	leadWithISR(t, a.Partition, 1, 1)
	return a, b, c
}

// put appends a record for each key.
func (r *replicaOnDisk) put(t *testing.T, keys ...string) {
	for _, key := range keys {
		mustAppend(t, r.Partition, spec{keys: []string{key}, value: strings.Repeat("v", 160)})
	}
}

func (r *replicaOnDisk) putTombstone(t *testing.T, key string) {
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: start.UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, []protocol.Record{{Key: []byte(key)}})
	must(t, err)
	_, err = r.Append(AppendRequest{Batch: b, ExpectEpoch: -1, Now: start})
	must(t, err)
}

// compactFully compacts until all tombstones and markers have expired.
func (r *replicaOnDisk) compactFully(t *testing.T, now time.Time) {
	t.Helper()
	for range 3 {
		d := measureDirty(r.log.Segments(), r.log.Start(), r.Offsets().LSO)
		d.truncations = r.log.Truncations()
		end, err := r.env.cleaner.compact(context.Background(), r.Partition, d, now)
		must(t, err)
		r.cleaning.markCleaned(end)
	}
	must(t, r.node.checkpointCleaned())
}

// missRemoval lets away copy a record whose tombstone the leader then appends and removes.
func missRemoval(t *testing.T, leader, away *replicaOnDisk) {
	leader.put(t, "a", "b", "deleted")
	away.catchUp(t, leader.Partition)
	leader.putTombstone(t, "deleted")
	leader.put(t, "c", "d", "e")
	leader.compactFully(t, start)
}

func (r *replicaOnDisk) recopies() int {
	return strings.Count(r.node.logs.String(), "copying the log again")
}

func TestFollowerThatMissedAMarkerStartsOver(t *testing.T) {
	for _, commit := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			leader, away, _ := compactedReplicas(t)
			mustAppend(t, leader.Partition, spec{pid: 7, txn: true, keys: []string{"k"}})
			away.catchUp(t, leader.Partition)
			endTxn(t, leader.Partition, 7, 0, commit)
			mustAppend(t, leader.Partition, spec{pid: 7, epoch: 1, txn: true, keys: []string{"k"}})
			endTxn(t, leader.Partition, 7, 1, true)
			leader.put(t, "a", "b")
			leader.compactFully(t, start)
			away.catchUp(t, leader.Partition)
			away.checkDerived(t, true, fmt.Sprint("commit ", commit))
		})
	}
}

// Each case returns the replica that leads when the follower returns.
func TestFollowerThatMissedATombstoneStartsOver(t *testing.T) {
	type replica = *replicaOnDisk
	rng := rand.New(rand.NewPCG(1, 1))
	for name, next := range map[string]func(t *testing.T, leader, other replica) replica{
		"same leader": func(_ *testing.T, leader, _ replica) replica { return leader },
		"leader lost power": func(t *testing.T, leader, _ replica) replica {
			return leader.crash(t, rng)
		},
		"copy of the leader": func(t *testing.T, leader, other replica) replica {
			other.catchUp(t, leader.Partition)
			return other.crash(t, nil)
		},
		"compacted by an earlier release": func(t *testing.T, leader, _ replica) replica {
			must(t, leader.disk.Remove("/data/t-0/"+logdir.HorizonFile))
			return leader.crash(t, nil)
		},
		"compacted after a downgrade": func(t *testing.T, leader, _ replica) replica {
			must(t, logdir.WriteHorizon(leader.disk, "/data/t-0", logdir.Horizon{Covered: 2}))
			return leader.crash(t, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, away, other := compactedReplicas(t)
				missRemoval(t, leader, away)
				must(t, leader.Sync())
				leader = next(t, leader, other)
				leadWithISR(t, leader.Partition, 2, 1)
				away.catchUp(t, leader.Partition)
				if n := away.recopies(); n != 1 {
					t.Errorf("%d copies", n)
				}
			})
		})
	}
}

// Compaction that removes only superseded records, or what the follower has, costs no copy.
func TestFollowerThatMissedNoRemovalContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, away, _ := compactedReplicas(t)
		leader.put(t, "a", "deleted")
		leader.putTombstone(t, "deleted")
		away.catchUp(t, leader.Partition)
		leader.put(t, "b", "b", "b", "b")
		leader.compactFully(t, start)
		leader = leader.crash(t, nil)
		leadWithISR(t, leader.Partition, 2, 1)
		for !away.fetchFrom(t, leader.Partition, 1) {
		}
		if n := away.recopies(); n != 0 {
			t.Errorf("%d copies", n)
		}
	})
}

// A removal below the horizon leaves the horizon unchanged, but invalidates a partial copy.
func TestRemovalDuringACopyRestartsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, away, _ := compactedReplicas(t)
		mustAppend(t, leader.Partition, spec{pid: 7, txn: true, keys: []string{"k"}})
		endTxn(t, leader.Partition, 7, 0, true)
		leader.putTombstone(t, "deleted")
		leader.put(t, "a", "b")
		leader.compactFully(t, start)
		away.fetchFrom(t, leader.Partition, 1) // the transaction without its marker
		mustAppend(t, leader.Partition, spec{pid: 7, epoch: 1, txn: true, keys: []string{"k"}})
		endTxn(t, leader.Partition, 7, 1, true)
		leader.put(t, "c", "d")
		leader.compactFully(t, start)
		away.catchUp(t, leader.Partition)
	})
}

// A leader of an earlier release reports no horizon, so a gap counts as a removal.
func TestGapFromAnEarlierReleaseRestartsTheLog(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), topicConfig(t))
	mustCopy(t, follow(t, r.Partition, 1), batchesAt(t, 1, 0), 2)
	f := follow(t, r.Partition, 2)
	for _, step := range [][2]int64{{6, 0}, {6, 8}, {12, 14}} {
		mustCopy(t, f, batchesAt(t, 1, step[0]), 99)
		if r.Offsets().End != step[1] {
			t.Fatalf("after offset %d: %+v", step[0], r.Offsets())
		}
	}
}

func TestLeaderPostponesRemovalsForAFollowerThatCatchesUp(t *testing.T) {
	for name, c := range map[string]struct {
		stalled, later time.Duration
		removed        bool
	}{
		"progress": {}, "stalled": {stalled: catchUpTimeout, removed: true},
		"never done": {later: maxRemovalDelay, removed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader, _, _ := compactedReplicas(t)
			leader.put(t, "a")
			leader.putTombstone(t, "deleted")
			leader.put(t, "b", "c")
			for _, d := range []time.Duration{0, c.stalled} {
				time.Sleep(d)
				_, err := leader.Leader().Fetched(
					Progress{Replica: 2, LeaderEpoch: 1, Offset: 1, Now: time.Now()})
				must(t, err)
			}
			leader.compactFully(t, start)
			leader.compactFully(t, start.Add(c.later))
			if r := leader.removalsSince(0); (r.Horizon == 2) != c.removed {
				t.Errorf("%s: %+v", name, r)
			}
		})
	}
}

// The leader, and then the follower, loses power before each operation of a removal or a copy.
func TestPowerFailureAroundARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		crashes := func(r *replicaOnDisk, do func()) (disks []*vfs.Mem) {
			var mu sync.Mutex
			must(t, r.Sync())
			r.faults.set(func(op vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				if op.Kind.Changes() {
					disks = append(disks, r.disk.CrashClone(rng))
				}
				return nil
			})
			do()
			r.faults.set(nil)
			return disks
		}
		leader, away, _ := compactedReplicas(t)
		leader.put(t, "a", "deleted")
		away.catchUp(t, leader.Partition)
		leader.putTombstone(t, "deleted")
		leader.put(t, "b", "c")
		for _, disk := range crashes(leader, func() { leader.compactFully(t, start) }) {
			r := openReplica(t, disk, leader.node.topic)
			next := protocol.Batch(logBytes(t, r.Partition, 2)).Header().BaseOffset
			if next > 2 && r.removalsSince(0).Horizon < 3 {
				t.Fatal("the tombstone is gone, but the horizon is below it")
			}
			r.node.Abandon()
		}
		for _, disk := range crashes(away, func() { away.catchUp(t, leader.Partition) }) {
			r := openReplica(t, disk, leader.node.topic)
			r.catchUp(t, leader.Partition)
			if r.removalsSince(0).Horizon != 3 {
				t.Fatalf("the copy has %+v", r.removalsSince(0))
			}
			r.node.Abandon()
		}
	})
}

// An unclean election of a partial copy must not make its followers discard new records.
func TestHorizonOfAPartialCopyEndsWithItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, away, partial := compactedReplicas(t)
		missRemoval(t, leader, away)
		partial.fetchFrom(t, leader.Partition, 1)
		leadWithISR(t, partial.Partition, 2, 1)
		if r := partial.crash(t, nil).removalsSince(0); r.Horizon != 1 {
			t.Errorf("%+v", r)
		}
	})
}

func TestMoveKeepsTheHorizon(t *testing.T) {
	d := openTwoDirs(t, vfs.NewMem(), 1)
	defer d.Close()
	p := createIn(t, d, 0)
	_, err := follow(t, p, 1).Append(Fetched{
		Records: batchesAt(t, 1, 0, 2), Removals: protocol.Removals{Horizon: 3, Version: 1},
	}, start)
	must(t, err)
	moved, err := d.Move(context.Background(), p, d.IDs()[1], start)
	must(t, err)
	if moved.removalsSince(0).Horizon != 3 {
		t.Errorf("%+v", moved.removalsSince(0))
	}
}

// The leader is a copy of a compacted log, which does not show where its second epoch began.
func TestDivergenceInsideACompactedGap(t *testing.T) {
	for shared := range 3 {
		for tail := 1; tail <= 6; tail++ {
			synctest.Test(t, func(t *testing.T) {
				deposed, successor, replica := compactedReplicas(t)
				deposed.put(t, []string{"a", "b"}[:shared]...)
				successor.catchUp(t, deposed.Partition)
				deposed.put(t, slices.Repeat([]string{"lost"}, tail)...)
				leadWithISR(t, successor.Partition, 2, 1)
				successor.put(t, "k", "k", "k", "k", "k", "c", "d")
				successor.compactFully(t, start)
				replica.catchUp(t, successor.Partition)
				leadWithISR(t, replica.Partition, 3, 1)
				deposed.catchUp(t, replica.Partition)
				if n := deposed.recopies(); n != 0 {
					t.Errorf("%d shared, a tail of %d: %d copies", shared, tail, n)
				}
			})
		}
	}
}

// After a loss, a leader's log may end in a gap. A follower that ends there too is in sync.
func TestGapBeforeTheLeadersOwnEpochCutsNoFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, replica, _ := compactedReplicas(t)
		leader.put(t, "a", "b", "deleted")
		leader.putTombstone(t, "deleted")
		replica.catchUp(t, leader.Partition)
		leader.put(t, "lost")
		leader.compactFully(t, start)
		must(t, follow(t, leader.Partition, 2).Truncate(4, start))
		leadWithISR(t, leader.Partition, 3, 1)
		leader.put(t, "new")
		replica.fetchFrom(t, leader.Partition, 500)
		if replica.log.End() < 4 {
			t.Errorf("the follower was cut to %d", replica.log.End())
		}
	})
}

// The leader would refuse a fetch below the tail, and send the same producers again.
func TestTailBelowTheHorizonIsCopiedWithoutItsProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _, _ := compactedReplicas(t)
		mustAppend(t, leader.Partition, spec{pid: 7, txn: true, keys: []string{"k"}})
		producers := protocol.Producers{Snapshot: leader.producers.table.AppendSnapshot(nil)}
		producers.Windows = leader.producers.table.AppendWindows(nil, producers.Snapshot)
		cfg := *topicConfig(t)
		cfg.Tiered = true
		r := openReplica(t, vfs.NewMem(), &cfg)
		f := follow(t, r.Partition, 1)
		must(t, f.RestartWith(10, producers, start))
		for range 2 {
			_, err := f.Append(Fetched{
				Records: batchesAt(t, 1, 10), HW: 20, LogStart: 5,
				Removals: protocol.Removals{Version: 1, Horizon: 20},
			}, start)
			must(t, err)
		}
		if o := r.Offsets(); o.Start != 10 || o.LSO != 12 {
			t.Errorf("%+v", o)
		}
		// After another removal it starts over, below any tail.
		end, err := f.Append(Fetched{
			Records: batchesAt(t, 1, 12), HW: 20, LogStart: 10,
			Removals: protocol.Removals{Version: 2, Horizon: 20},
		}, start)
		if end != 0 || err != nil {
			t.Errorf("the log ends at %d: %v", end, err)
		}
	})
}

func TestTieredFollowerThatDivergesBelowItsStartAsksForTheTail(t *testing.T) {
	for tiered, want := range map[bool]int64{false: 7, true: 0} {
		synctest.Test(t, func(t *testing.T) {
			cfg := *topicConfig(t)
			cfg.Tiered = tiered
			r := openReplica(t, vfs.NewMem(), &cfg)
			f := follow(t, r.Partition, 1)
			must(t, f.Restart(10, start))
			must(t, f.Diverged(EpochEnd{Epoch: 0, EndOffset: 7}, start))
			if at, err := f.Position(); at.End != want || err != nil {
				t.Errorf("tiered=%t: %+v, %v; want the end %d", tiered, at, err, want)
			}
		})
	}
}
