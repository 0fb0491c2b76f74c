package bucket

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// newKeptLog returns a topic whose keys a and b are tiered, and still on the disks of the nodes.
func newKeptLog(s *site, nodes ...int32) *tieredLog {
	for _, n := range s.Nodes {
		n.AllowErrors()
	}
	l := newTieredLog(s.t, s.Addrs()...)
	must(s.t, l.alter("local.retention.bytes=-2", "min.insync.replicas=1"))
	if nodes != nil {
		l.moveTo(s, nodes...)
	}
	for _, key := range "abc" {
		l.write(l.cl, string(key))
	}
	l.awaitOffset(latestTiered, 1)
	return l
}

// moveTo returns once the first of the nodes leads, and only they are replicas.
func (l *tieredLog) moveTo(s *site, nodes ...int32) {
	l.assign(nodes...)
	testenv.Eventually(l.t, timeout, func() error {
		s.try("kafka-leader-election --election-type preferred --all-topic-partitions", 0)
		topics, err := l.admin.ListTopics(l.t.Context(), l.name)
		p := topics[l.name].Partitions[0]
		if err != nil || p.Leader != nodes[0] || !slices.Equal(p.Replicas, nodes) ||
			len(p.ISR) != len(nodes) {
			return fmt.Errorf("the partition is %+v: %v", p, err)
		}
		return nil
	})
}

func (l *tieredLog) segmentsOn(n *brokertest.Node) int {
	files, _ := filepath.Glob(filepath.Join(n.Dir(), l.name+"-0", "*.log"))
	return len(files)
}

// awaitRetention returns once retention has looked at every replica.
func (s *site) awaitRetention() {
	s.run("kafka-topics --create --topic later --config retention.ms=1", 0)
	s.run("produce later <a", 0)
	for _, n := range s.Nodes {
		n.WaitLog(`msg="retention removed segments" topic=later`)
	}
}

func (s *site) flipBits() {
	store := open(s.t, s.url)
	for _, key := range tieredPieces(s.t, s.url) {
		data, err := objstore.ReadAll(s.t.Context(), store, key, 1<<20)
		must(s.t, err)
		data[5000]++
		must(s.t, objstore.PutBytes(s.t.Context(), store, key, data))
	}
}

// unwatched keeps the janitor from finding the damage first.
const unwatched = "remote.log.manager.task.interval.ms=3600000"

func TestRemovalMendsTheObjectAndItsBackups(t *testing.T) {
	s := startSite(t, 1, unwatched)
	l := newKeptLog(s)
	s.run("backup now", 0)
	s.flipBits()
	s.run("backup verify", 1, "corrupt")
	must(t, l.alter("local.retention.bytes=1"))
	l.awaitOffset(earliestLocal, 2)
	l.wantKeys("abc")
	s.run("backup verify", 0)
}

func TestFullBackupMendsTheTier(t *testing.T) {
	s := startSite(t, 1, unwatched)
	newKeptLog(s)
	s.flipBits()
	s.run("backup now --full", 0)
	s.run("backup verify", 0)
}

func TestFullBackupFillsAnEmptiedBucket(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 1, "file:"+dir, defaultTaskInterval)
	s.Start()
	newKeptLog(s)
	s.run("backup now", 0)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	s.run("backup now --full", 0)
	s.run("backup verify", 0, "intact: 1 topic")
}

func TestMoveTakesAlongWhatALostBucketHad(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 3, "file:"+dir, unwatched)
	s.Start()
	l := newKeptLog(s, 1)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	l.moveTo(s, 2)
	l.wantKeys("abc")
}

func TestSuccessorOfALeavingNodeSkipsNothing(t *testing.T) {
	s := startSite(t, 3, unwatched, "offsets.topic.replication.factor=1")
	l := newKeptLog(s, 3)
	s.flipBits()
	s.run("node drain 3", 0)
	if n := l.segmentsOn(s.Nodes[0]) + l.segmentsOn(s.Nodes[1]); n != 3 {
		t.Errorf("the successor has %d segments", n)
	}
}

func TestRemovalOfANodeWaitsForItsLastCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 3, "file:"+dir)
	s.Start()
	l := newKeptLog(s, 3)
	l.moveTo(s, 2, 3)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	l.moveTo(s, 2)
	s.run("node drain --no-wait 3", 0, "Node 3 is draining")
	s.await("cluster balance", 0, "Node 3 reads the objects of its tiered segments back")
	s.Nodes[2].Stop()
	s.run("node remove --no-wait 3", 0)
	s.await("cluster balance", 0, "Node 3 went down before it had checked")
	s.Nodes[2].Restart()
	s.Nodes[2].AllowErrors()
	s.await("backup", 1, "Node 3 keeps old segments of "+l.name+"-0")

	// The records outlast the operator's decision, which was about the bucket.
	s.Nodes[2].WaitLog("-stray has the records")
	l.trim(2)
	s.Nodes[2].WaitLog("stay in a stray directory")
	testenv.WaitFor(t, timeout, "the removal", func() bool { return !s.Nodes[2].Running() })
	kept, _ := filepath.Glob(filepath.Join(s.Nodes[2].Dir(), "*-stray", "*.log"))
	if len(kept) != 3 {
		t.Errorf("the node has kept %v", kept)
	}
}

func TestReplicaThatWasRemovedInItsAbsenceMendsTheTier(t *testing.T) {
	s := startSite(t, 3, unwatched)
	l := newKeptLog(s, 3)
	l.moveTo(s, 2, 3)
	s.Nodes[2].Stop()
	s.flipBits()
	l.moveTo(s, 2)
	// It cannot even be loaded.
	must(t, os.WriteFile(filepath.Join(s.Nodes[2].Dir(), l.name+"-0", "00000000000000000009.log"),
		[]byte("damaged"), 0o600))
	s.Nodes[2].Launch()
	s.Nodes[2].WaitReady()
	s.Nodes[2].AllowErrors()
	testenv.WaitFor(t, timeout, "both objects",
		func() bool { return strings.Count(s.Nodes[2].Logs(), "a damaged object again") == 2 })
	l.wantKeys("abc")
}

func TestRemovedReplicaMendsTheTier(t *testing.T) {
	s := startSite(t, 3, unwatched)
	l := newTieredLog(t, s.Addrs()...)
	must(t, l.alter("local.retention.bytes=-2", "min.insync.replicas=1"))
	l.moveTo(s, 1)
	aborted := l.begin("aborted")
	l.write(aborted, "a")
	l.write(l.cl, "b")
	must(t, aborted.EndTransaction(t.Context(), kgo.TryAbort))
	l.write(l.cl, "c")
	l.awaitOffset(latestTiered, 2)
	s.flipBits()
	l.moveTo(s, 2)
	testenv.WaitFor(t, timeout, "the end of the held segments", func() bool {
		left, _ := filepath.Glob(filepath.Join(s.Nodes[0].Dir(), "*.held*"))
		return left == nil && strings.Count(s.Nodes[0].Logs(), "a damaged object again") == 2
	})
	l.wantKeys("bc", kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func TestRemovedReplicaKeepsWhatALostBucketHad(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 3, "file:"+dir)
	s.Start()
	l := newKeptLog(s, 1)
	l.moveTo(s, 2, 1)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	l.moveTo(s, 2)
	s.Nodes[0].WaitLog("-stray has the records")
	pattern := filepath.Join(s.Nodes[0].Dir(), "*.held*", "*.log")
	if kept, _ := filepath.Glob(pattern); len(kept) != 3 {
		t.Errorf("the node has kept %v", kept)
	}
	must(t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)))
	testenv.WaitFor(t, timeout, "the end of the held segments", func() bool {
		kept, _ := filepath.Glob(pattern)
		return kept == nil
	})
	s.await("backup", 0)
}

func TestFullBackupAsksTheFollowers(t *testing.T) {
	s := startSite(t, 3, unwatched)
	l := newKeptLog(s, 1)
	l.moveTo(s, 2, 1)
	s.flipBits()
	// The command also reports the damage if the janitor reads an object before its follower does.
	s.run("backup now --full", brokertest.AnyCode, "Wrote the backup")
	s.await("backup verify", 0)
}

func TestFollowerKeepsWhatItsLeaderNeverHad(t *testing.T) {
	s := startSite(t, 3)
	l := newKeptLog(s, 1)
	l.moveTo(s, 2, 1)
	l.awaitOffset(earliestLocal, 2)
	l.write(l.cl, "d")
	s.awaitRetention()
	if n := l.segmentsOn(s.Nodes[0]); n != 4 {
		t.Fatalf("the follower has %d segments", n)
	}
	s.deleteObject(tieredPieces(t, s.url)[0])
	s.backUpOften()
	s.Nodes[0].WaitLog("uploaded a damaged object again")
	l.wantKeys("abcd")
	l.trim(1)
	l.wantKeys("bcd")
	testenv.WaitFor(t, timeout, "the deletion",
		func() bool { return l.segmentsOn(s.Nodes[0]) == 3 })
}

func TestAbsentFollowerMendsWhatItsLeaderHasRemoved(t *testing.T) {
	for _, absence := range []string{"stopped", "paused"} {
		t.Run(absence, func(t *testing.T) {
			s := startSite(t, 3, unwatched)
			l := newKeptLog(s, 1, 2)
			follower := s.Nodes[1]
			if absence == "stopped" {
				follower.Set("log.retention.check.interval.ms=3600000",
					"log.initial.task.delay.ms=3600000")
				follower.Stop()
				l.write(l.cl, "d")
				l.write(l.cl, "e")
			} else {
				follower.Pause()
			}
			left := time.After(6 * time.Second) // for which a follower trusts its leader
			l = l.on(&site{Cluster: &brokertest.Cluster{Nodes: s.Nodes[:1]}})
			must(t, l.alter("local.retention.bytes=1"))
			testenv.WaitFor(t, timeout, "the removal",
				func() bool { return l.offset(earliestLocal) == l.offset(-1)-1 })
			s.flipBits()
			if absence == "stopped" {
				follower.Launch()
			} else {
				<-left
				follower.Resume()
			}
			testenv.WaitFor(t, timeout, "both objects",
				func() bool {
					return strings.Count(follower.Logs(),
						"a damaged object again") >= 2
				})
		})
	}
}

func TestSegmentStaysWhileItsObjectIsInDoubt(t *testing.T) {
	for _, kind := range []string{"truncated", "emptied"} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, 1, "file:"+dir)
			s.Start()
			l := newKeptLog(s)
			for _, key := range tieredPieces(t, s.url) {
				must(t, os.Truncate(filepath.Join(dir, key), 100))
			}
			if kind == "emptied" {
				must(t, os.Rename(filepath.Join(dir, s.history("")), t.TempDir()+"/away"))
			}
			must(t, l.alter("local.retention.bytes=1"))
			if kind == "emptied" {
				s.run("backup now", 1, "mount it")
				s.await("backup now --full", 0)
			}
			l.awaitOffset(earliestLocal, 2)
			l.wantKeys("abc")
		})
	}
}

// Only the disks have the records, and the bucket gives errors instead of an empty listing.
func TestNoReplicaRemovesASegmentWhileTheBucketIsAway(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 3, "file:"+dir)
	s.Start()
	l := newKeptLog(s)
	must(t, os.Rename(dir, dir+".away"))
	must(t, l.alter("local.retention.bytes=1"))
	s.awaitRetention()
	for _, n := range s.Nodes {
		if segments := l.segmentsOn(n); segments != 3 {
			t.Errorf("node %d has %d segments", n.ID(), segments)
		}
	}
}

func TestBudgetRemovesNoSegmentWhoseObjectIsGone(t *testing.T) {
	const keys = "abcdefghijklmnopqrstuvwxyz0123456789"
	s := startSite(t, 1, "log.disk.budget=16MiB", "log.disk.budget.min.age.ms=0",
		defaultTaskInterval)
	s.Nodes[0].AllowErrors()
	l := newTieredLog(t, s.Addrs()...)
	must(t, l.alter("local.retention.bytes=-2"))
	for i, key := range keys {
		l.write(l.cl, string(key))
		if i == 1 { // The budget may close the second segment too.
			testenv.WaitFor(t, timeout, "the tier",
				func() bool { return l.offset(latestTiered) >= 0 })
			s.deleteObject(tieredPieces(t, s.url)[0])
		}
	}
	s.Nodes[0].WaitLog("disk budget removed a segment that is tiered")
	l.wantKeys(keys)
}

// An operator gives up the disk of a node that went down while it was leaving.
func TestRemovalOfANodeThatStaysDown(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 3, "file:"+dir)
	s.Start()
	l := newKeptLog(s, 3, 2)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	l.moveTo(s, 2)
	s.run("node remove --no-wait 3", 0)
	s.Nodes[2].Stop()
	s.await("cluster balance", 0, `run "oncelog node uncordon 3" and remove it again`)
	s.run("node uncordon 3", 0)
	s.run("node remove 3", 0, "Node 3 has left")
}
