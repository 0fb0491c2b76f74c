package mirror

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const lostRecords = "orders-0: the source no longer has what was copied below offset 3"

// keepDisk stops the source, and copies its directory. putBack stops it, and restores the copy.
func (s *site) keepDisk() (putBack func()) {
	n := s.cluster.Nodes[0]
	n.Stop()
	kept := filepath.Join(s.t.TempDir(), "kept")
	must(s.t, os.CopyFS(kept, os.DirFS(n.Dir())))
	n.Restart()
	return func() {
		n.Stop()
		must(s.t, os.RemoveAll(n.Dir()))
		must(s.t, os.CopyFS(n.Dir(), os.DirFS(kept)))
		n.Restart()
	}
}

// The mirror is away until the source has as many records again, in the same leader epoch.
func TestSourceIsPutBack(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("produce orders <undone", 0)
	mirror.wantOrders("a", "b", "undone")
	source.pointAt(nil)
	undo := source.keepDisk()
	putBack()
	source.run("produce orders <x", 0)
	source.run("produce orders <y <z", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, lostRecords)

	// Neither the end of the evidence nor a restart ends the stop.
	source.trimOrders(4)
	mirror.cluster.Nodes[0].WaitLog("the lasting stops have changed")
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.cluster.Nodes[0].WaitLog("the copy of a partition has stopped")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, lostRecords)
	mirror.wantOrders("a", "b", "undone")

	undo()
	source.run("produce orders <c", 0)
	mirror.wantOrders("a", "b", "undone", "c")
	mirror.await("mirror promote --still 0s --timeout 1s", 1, `orders-0: .*mirror verify`)
	mirror.run("mirror verify "+writeFile(t, "bootstrap.servers="+source.direct[0]), 0)
	mirror.run("mirror promote", 0, "without loss")
}

// updateCRC corrects the checksum of a single batch.
func updateCRC(b []byte) {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
}

// changeValues makes the source's batches differ from those that were copied.
func changeValues(resp kmsg.Response) {
	r, ok := resp.(*kmsg.FetchResponse)
	for i := 0; ok && i < len(r.Topics); i++ {
		for _, p := range r.Topics[i].Partitions {
			if b := p.RecordBatches; len(b) > 0 {
				b[len(b)-2]++
				updateCRC(b)
			}
		}
	}
}

func TestCutoverComparesTheTailsAgain(t *testing.T) {
	source, mirror := startPair(t)
	var differs atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		if differs.Load() {
			changeValues(resp)
		}
	})
	mirror.await("mirror promote --dry-run", 0)
	differs.Store(true) // The connections stay.
	mirror.run("mirror promote --still 0s --timeout 3s", 1, "no longer has what was copied")
}

func TestBadPartitionOfTheSourceRepeatsNoComparison(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic create bad", 0)
	mirror.awaitCut(2)
	var comparisons atomic.Int32
	var fails atomic.Bool
	topics, err := kadm.NewClient(source.client()).ListTopics(t.Context(), "bad")
	must(t, err)
	broken := topics["bad"].ID
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && fails.Load() && i < len(r.Topics); i++ {
			for j, p := range r.Topics[i].Partitions {
				if r.Topics[i].TopicID == broken {
					r.Topics[i].Partitions[j].ErrorCode = kerr.KafkaStorageError.Code
				} else if len(p.RecordBatches) > 0 {
					comparisons.Add(1)
				}
			}
		}
	})
	mirror.awaitCutAfter(time.Now()) // The new connections have compared the partitions.
	fails.Store(true)
	source.run("produce bad <a", 0)
	mirror.await("mirror", 1, "bad-0: .*KAFKA_STORAGE_ERROR")
	if n := comparisons.Load(); n > 0 {
		t.Errorf("the good partition was fetched %d more times", n)
	}
}

func TestRepairedSource(t *testing.T) {
	source, mirror := startPair(t)
	n := source.cluster.Nodes[0]
	for _, value := range []string{"c", "d"} {
		n.Stop()
		must(t, os.RemoveAll(filepath.Join(n.Dir(), "raft")))
		out, err := exec.Command(brokertest.Binary(t), "repair", "--set", "log.dirs="+n.Dir(),
			"--set", "node.id=1").CombinedOutput()
		if err != nil {
			t.Fatalf("repair: %v\n%s", err, out)
		}
		n.Restart()
		source.run("produce orders --transaction <"+value, 0)
		mirror.await("consume orders", 0, value+"\n$")
	}
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("produce orders --transaction <e", 0)
	mirror.wantOrders("a", "b", "c", "d", "e")
}

func TestProducerIDsAheadOfTheClock(t *testing.T) {
	source, mirror := startPair(t)
	ahead := time.Now().Add(1000 * time.Hour).UnixMicro()
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.FetchResponse); ok && len(r.Topics) > 0 {
			if b := r.Topics[0].Partitions[0].RecordBatches; len(b) > 0 && b[7] == 2 {
				binary.BigEndian.PutUint64(b[43:], uint64(ahead))
				updateCRC(b)
			}
		}
	})
	source.run("produce orders <c", 0)
	mirror.wantOrders("a", "b", "c")
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.run("mirror promote", 0, "without loss")
	id, _, err := mirror.client().ProducerID(t.Context())
	if err != nil || id <= ahead {
		t.Errorf("the first producer id is %d, and %d was copied: %v", id, ahead, err)
	}
}

func TestSourceIsPutBackBelowAnEmptyCopy(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("produce orders <undone", 0)
	source.trimOrders(3)
	mirror.await("consume orders", 0, "^$")
	mirror.await("mirror promote --dry-run", 0)
	source.pointAt(nil)
	putBack()
	source.run("produce orders <x <y", 0)
	source.pointAt(source)
	mirror.await("mirror", 1,
		"orders-0: the source has records below offset 3, where the copy starts")
}

func TestSourceIsPutBackAndCompacted(t *testing.T) {
	source, mirror := startPair(t, "log.cleaner.backoff.ms=50")
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config min.cleanable.dirty.ratio=0", 0)
	write := func(cl *kgo.Client, value string) {
		r := &kgo.Record{Topic: "state", Key: []byte(value), Value: []byte(value)}
		must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	write(source.client(), "old")
	putBack := source.keepDisk()
	write(source.client(), "undone")
	mirror.await("consume state", 0, "^old\nundone\n$")
	source.pointAt(nil)
	putBack()
	cl := source.client(kgo.DisableIdempotentWrite())
	testenv.Eventually(t, timeout, func() error {
		write(cl, "new")
		_, err := source.try("consume state --from 1 -n 1 --json", 0, `"offset": ?([2-9]|\d\d)`)
		return err
	})
	source.pointAt(source)
	mirror.await("consume state", 0, "^old\n(new\n)+$")
	kept := mirror.setAside()
	if !slices.ContainsFunc(kept, func(dir string) bool {
		return bytes.Contains(slices.Concat(readLog(t, dir)...), []byte("undone"))
	}) {
		t.Errorf("the records that only the mirror had are not in %q", kept)
	}
}

func TestTopicThatTheSourceHasLostIsNotReplaced(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("topic create pay", 0)
	source.run("produce pay <only", 0)
	source.run("produce orders <undone", 0)
	mirror.awaitCutAfter(time.Now())
	source.pointAt(nil)
	putBack()
	source.run("topic create pay", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, lostRecords, "pay: the source no longer has it")
	mirror.run("mirror promote --still 0s --timeout 6s", 1)
	mirror.run("mirror promote --force --accept-loss", 0)
	mirror.run("consume pay", 0, "^only\n$")
}

func TestAcceptedLossOnTheMirrorPreventsACutover(t *testing.T) {
	_, mirror := startPair(t)
	n := mirror.cluster.Nodes[0]
	dir := filepath.Join(n.Dir(), "orders-0")
	n.Stop()
	must(t, os.Truncate(filepath.Join(dir, "00000000000000000000.log"), 0))
	samples := filepath.Join(n.Dir(), "__mirror_samples-0") // Without them, no node directs.
	must(t, os.Truncate(filepath.Join(samples, "00000000000000000000.log"), 0))
	n.Restart()
	n.AllowErrors()
	const lost = "orders-0: the mirror's only replica has lost records"
	n.WaitLog("the mirror has lost records")
	n.Stop()
	must(t, os.Remove(filepath.Join(dir, "damage.txt")))
	must(t, os.Remove(filepath.Join(samples, "damage.txt")))
	n.Restart()
	n.AllowErrors()
	mirror.await("mirror", 1, lost)
	mirror.await("mirror promote --dry-run", 1, lost)
	mirror.await("mirror promote --force --keep-all", 0, "Warning: "+lost)
}

func TestPlainLogIsKeptIfTheSourceLosesASegment(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic set orders segment.ms=1", 0)
	source.run("produce orders <lost", 0)
	mirror.wantOrders("a", "b", "lost")
	source.pointAt(nil)
	source.run("produce orders <later", 0)
	n := source.cluster.Nodes[0]
	dir := filepath.Join(n.Dir(), "orders-0")
	n.Stop()
	must(t, os.Remove(filepath.Join(dir, "00000000000000000002.log")))
	n.Restart()
	n.AllowErrors()
	n.WaitLog("partition is offline")
	n.Stop()
	must(t, os.Remove(filepath.Join(dir, "damage.txt")))
	n.Restart()
	n.AllowErrors()
	source.pointAt(source)
	mirror.await("mirror", 1, "lacks the last batch that was copied")
	mirror.wantOrders("a", "b", "lost")
}

func TestCompactionThatBeginsInAnOutageIsFollowed(t *testing.T) {
	source, mirror := startPair(t, "log.cleaner.backoff.ms=50")
	source.run("topic create state segment.ms=1 min.cleanable.dirty.ratio=0", 0)
	cl := source.client(kgo.DisableIdempotentWrite())
	write := func(value string) {
		r := &kgo.Record{Topic: "state", Key: []byte("key"), Value: []byte(value)}
		must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	write("old")
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Kill()
	source.run("topic set state cleanup.policy=compact", 0)
	testenv.WaitFor(t, timeout, "the compaction", func() bool {
		write("new")
		return !strings.Contains(source.run("consume state", 0), "old")
	})
	mirror.cluster.Start()
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume state", 0, "^(new\n)+$")
}

// The source starts beyond the end of the copy, as after the loss of its first segments.
func TestRecordsThatTheSourceLosesAtItsStartAreKept(t *testing.T) {
	source, mirror := startPair(t)
	source.pointAt(nil)
	source.run("produce orders <missed <c", 0)
	source.trimOrders(3)
	source.pointAt(source)
	mirror.wantOrders("c")
	mirror.await("mirror", 0, "orders-0: the source has deleted records before .* .truncated")
	if kept := mirror.setAside(); len(kept) != 1 || len(readLog(t, kept[0])) == 0 {
		t.Errorf("the records are not in %q", kept)
	}
}

func TestSourceThatIsPutBackDoesNotShortenTheRetention(t *testing.T) {
	source, mirror := startPair(t)
	putBack := source.keepDisk()
	source.run("topic set orders retention.ms=-1", 0)
	source.run("produce orders <undone", 0)
	mirror.await("kafka-topics --describe --topic orders", 0, "retention.ms=-1")
	mirror.wantOrders("a", "b", "undone")
	putBack()
	mirror.await("mirror", 1, lostRecords, "orders: the source keeps less of it")
	mirror.run("kafka-topics --describe --topic orders", 0, "retention.ms=-1")

	source.run("topic create later retention.ms=1000", 0)
	mirror.await("kafka-topics --describe --topic later", 0, "retention.ms=1000")
	source.run("topic set later retention.ms=2000", 0)
	mirror.await("kafka-topics --describe --topic later", 0, "retention.ms=2000")
}

func TestDivergenceEndsWithItsTopic(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic create reused", 0)
	source.run("topic create other", 0)
	source.run("topic create third", 0)
	putBack := source.keepDisk()
	source.run("topic create pay", 0)
	source.run("produce pay <only", 0)
	source.run("produce orders <undone", 0)
	mirror.awaitCutAfter(time.Now())
	putBack()
	mirror.await("mirror", 1, lostRecords, "pay: the source no longer has it")
	cl := source.client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("other"),
		kgo.TransactionTimeout(10*time.Minute))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "third"}).FirstErr())
	source.run("produce other <behind", 0)
	mirror.await("consume other --uncommitted", 0, "behind")
	source.run("kafka-topics --delete --topic other", 0)
	mirror.await("mirror", 1, "other: the source no longer has it")
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 0, "pay: .*may have lost it")
	source.run("kafka-topics --delete --topic reused", 0)
	source.run("topic create reused", 0)
	source.run("produce reused <new", 0)
	mirror.await("consume reused", 0, "^new\n$")
	mirror.await("mirror promote --dry-run", 1, "other-0: a transaction .* is still open")
	source.run("produce third --transaction --transactional-id shop <fences", 0)
	mirror.run("mirror promote", 0, "without loss", "pay: .* so it stays here")
	mirror.run("consume pay", 0, "^only\n$")
	mirror.run("consume other", 0, "^behind\n$")
	mirror.wantOrders("a", "b", "undone")
}

func TestTombstoneIsPurgedWhileTheMirrorIsAway(t *testing.T) {
	source, mirror := startPair(t, "log.cleaner.backoff.ms=50")
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config min.cleanable.dirty.ratio=0", 0)
	cl := source.client(kgo.DisableIdempotentWrite())
	write := func(key string, value []byte) {
		r := &kgo.Record{Topic: "state", Key: []byte(key), Value: value}
		must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	write("deleted", []byte("secret"))
	write("kept", []byte("kept"))
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Kill()
	source.run("topic set state delete.retention.ms=1", 0)
	write("deleted", nil)
	testenv.WaitFor(t, timeout, "the removal of the tombstone", func() bool {
		write("filler", []byte("filler"))
		return !strings.Contains(source.run("consume state --keys", 0), "deleted")
	})
	source.run("topic set state --reset delete.retention.ms", 0)
	mirror.cluster.Start()
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume state", 0, "^kept\n(filler\n)+$")
	testenv.WaitFor(t, timeout, "the old log", func() bool { return len(mirror.setAside()) > 0 })
}

func TestRepairOfAMirrorNeedsConsent(t *testing.T) {
	_, mirror := startPair(t)
	n := mirror.cluster.Nodes[0]
	n.Stop()
	must(t, os.RemoveAll(filepath.Join(n.Dir(), "raft")))
	args := []string{"repair", "--set", "log.dirs=" + n.Dir(), "--set", "node.id=1"}
	out, err := exec.Command(brokertest.Binary(t), args...).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("may tear transactions")) {
		t.Fatalf("repair: %v\n%s", err, out)
	}
	must(t, exec.Command(brokertest.Binary(t), append(args, "--keep-all")...).Run())
}

func TestRepairDoesNotUndoAPromotion(t *testing.T) {
	_, mirror := startPair(t)
	mirror.await("mirror promote", 0, "without loss")
	mirror.run("produce orders <later", 0)
	n := mirror.cluster.Nodes[0]
	n.Stop()
	store := filepath.Join(n.Dir(), "raft", "metadata.db")
	data, err := os.ReadFile(store)
	must(t, err)
	// Only the entries of a promotion have that field.
	damaged := bytes.ReplaceAll(data, []byte("firstProducerId"), []byte("xxxxxxxxxxxxxxx"))
	must(t, os.WriteFile(store, damaged, 0o600))
	args := []string{"repair", "--set", "log.dirs=" + n.Dir(), "--set", "node.id=1"}
	out, err := exec.Command(brokertest.Binary(t), args...).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("prefer --mirror")) {
		t.Fatalf("repair: %v\n%s", err, out)
	}
	must(t, exec.Command(brokertest.Binary(t), append(args, "--mirror", "--dry-run")...).Run())
	must(t, exec.Command(brokertest.Binary(t), append(args, "--keep-all")...).Run())
	n.Set("mirror.source.config=")
	n.Restart()
	mirror.run("produce orders <last", 0)
	mirror.wantOrders("a", "b", "later", "last")
}

func TestRecordsThatTheSourceTrimsAreSetAsideAtOnce(t *testing.T) {
	source, mirror := startPair(t)
	source.trimOrders(1)
	mirror.await("mirror", 0, "orders-0: the source has deleted records before")
	source.trimOrders(2)
	mirror.run("mirror promote", 0, "without loss")
	testenv.WaitFor(t, timeout, "the segment", func() bool { return len(mirror.setAside()) == 1 })
}
