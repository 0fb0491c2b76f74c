package mirror

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

func TestSourceDeletesRecordsFirst(t *testing.T) {
	source, mirror := startPair(t)
	source.run("topic create empty", 0)
	mirror.awaitCut(2)
	mirror.await("mirror promote --dry-run", 0) // every partition has caught up
	source.pointAt(nil)
	source.run("produce orders <c <d <e", 0)
	source.trimOrders(4)
	source.createTopics(1, "later")
	for _, topic := range []string{"empty", "later"} { // a first copy begins at the source's start
		source.run("produce "+topic+" <a <b", 0)
		must(t, source.trim(topic, 1))
	}
	source.pointAt(source)
	mirror.wantOrders("e")
	mirror.await("consume empty", 0, "^b\n$")
	mirror.await("consume later", 0, "^b\n$")
	const loss = "The source has deleted 3 offsets before they were copied"
	mirror.await("mirror", 0, loss)
	mirror.run("doctor", brokertest.AnyCode, loss)
	mirror.wantPage("/metrics", "oncelog_mirror_lost_offsets_total 3\n")
}

func withoutEnds(resp kmsg.Response) { // no sample succeeds
	if r, ok := resp.(*kmsg.ListOffsetsResponse); ok {
		r.Topics = nil
	}
}

func TestForceNeedsACut(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	source.run("produce orders <a <b", 0)
	source.rewrite(withoutEnds)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.wantOrders("a", "b")
	mirror.run("mirror promote --force", 1, "There is no consistent point", "--keep-all")
	mirror.run("mirror promote --force --keep-all", 0, "may be torn",
		"The first copy is not known to be complete")
	mirror.wantOrders("a", "b")
}

// A cut may return a group to records that it has since consumed and deleted, like Kafka Streams.
func TestDeletionAfterTheCutIsNotCopied(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(withoutEnds)
	source.trimOrders(1)
	source.run("produce orders <c", 0)
	mirror.await("mirror", 1, "no high watermark")
	mirror.wantOrders("a", "b", "c")
	mirror.run("mirror promote --force --dry-run", 0, "It would keep 1 later offset")
	mirror.run("mirror promote --force", 0, "Removed 0 later offsets", "Kept 1 later offset")
	mirror.wantOrders("a", "b", "c")
}

func TestCutoverAdoptsTheLastDeletion(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 1)
	source.run("topic create orders", 0)
	source.run("produce orders <a <b <c", 0)
	mirror := startOncelog(t, 3, mirrorOf(t, source.direct))
	mirror.awaitCut(1)
	source.trimOrders(2)
	mirror.run("mirror promote --still 0s", 0, "without loss")
	for _, n := range mirror.cluster.Nodes { // Each replica leads in turn.
		mirror.run("consume orders", 0, "^c\n$")
		n.Stop()
		n.Restart()
	}
}

func TestDeletedTopicIsKept(t *testing.T) {
	source, mirror := startPair(t)
	source.run("produce orders --transaction <c", 0)
	mirror.wantOrders("a", "b", "c")
	mirror.awaitCutAfter(time.Now()) // The transaction log must be copied before the deletion.
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 1, "orders: the source has deleted it, and the mirror keeps it until",
		"Problem: the source has deleted all its topics")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "has deleted all its topics")
	source.createTopics(1, "later")
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.awaitCutAfter(time.Now())
	mirror.run("doctor", brokertest.AnyCode, "orders: the source has deleted it")
	mirror.run("mirror promote --dry-run", 0, "orders: .* so the promotion removes it")
	mirror.run("mirror promote --force", 0, "orders: the source has deleted it; it stays here")
	mirror.wantOrders("a", "b", "c")
}

// setAside returns the directories in which a node keeps the files of removed topics.
func (s *site) setAside() []string {
	dirs, _ := filepath.Glob(filepath.Join(s.dirs[0], ".truncated", "*"))
	return dirs
}

func TestFilesOfARemovedTopicAreKept(t *testing.T) {
	source, mirror := startPair(t)
	for _, line := range []string{
		"topic create doomed", "produce doomed --transaction <kept",
		"kafka-topics --delete --topic orders", "topic create orders", "produce orders <new",
	} {
		source.run(line, 0)
		if line == "produce doomed --transaction <kept" {
			mirror.await("consume doomed", 0, "kept")
		}
	}
	mirror.wantOrders("new")
	mirror.run("mirror", 0, "orders: the source has replaced it .* .truncated")
	source.run("kafka-topics --delete --topic doomed", 0)
	mirror.run("mirror promote", 0, "without loss", "doomed: .* the promotion removes it")
	mirror.run("kafka-topics --list", 0, "^(__.*\n)*orders\n$")
	testenv.Eventually(t, timeout, func() error {
		if dirs := mirror.setAside(); len(dirs) != 2 {
			return fmt.Errorf("the node keeps %q", dirs)
		}
		return nil
	})
	mirror.cluster.Kill()
	mirror.cluster.Start()
	var records []byte
	for _, dir := range mirror.setAside() {
		records = append(records, slices.Concat(readLog(t, dir)...)...)
	}
	if !bytes.Contains(records, []byte("kept")) || len(mirror.setAside()) != 2 {
		t.Errorf("%q have %q", mirror.setAside(), records)
	}
}

func TestLaggingCompactedPartitionIsCopiedAnew(t *testing.T) {
	t.Run("away", func(t *testing.T) {
		lagCompacted(t, func(source, mirror *site) func() {
			source.pointAt(nil)
			return func() {
				mirror.await("mirror", 1, "cannot be copied")
				source.pointAt(source)
			}
		})
	})
	// The response says that nothing is new, which is no longer true when it arrives.
	t.Run("late response", func(t *testing.T) {
		lagCompacted(t, func(source, mirror *site) func() {
			var done atomic.Bool
			held := make(chan struct{})
			ctx, release := context.WithCancel(t.Context())
			source.rewrite(func(resp kmsg.Response) {
				r, ok := resp.(*kmsg.FetchResponse)
				if ok && r.SessionID != 0 && len(r.Topics) == 0 && !done.Swap(true) {
					close(held)
					<-ctx.Done()
				}
			})
			<-held
			return func() {
				// A copy relies on any tombstone to stay for half a second.
				mirror.await("mirror --json", brokertest.AnyCode, `"lagMs": ?\d{4}`)
				release()
			}
		})
	})
}

func TestOldCopyStaysUntilTheNewOneIsComplete(t *testing.T) {
	lagCompacted(t, func(source, mirror *site) func() {
		source.pointAt(nil)
		return func() {
			mirror.await("mirror", 1, "cannot be copied")
			source.rewrite(func(resp kmsg.Response) { // The logs seem to go on.
				if r, ok := resp.(*kmsg.FetchResponse); ok {
					for _, topic := range r.Topics {
						for i := range topic.Partitions {
							topic.Partitions[i].HighWatermark++
						}
					}
				}
			})
			mirror.cluster.Nodes[0].WaitLog("copying a compacted partition again")
			source.pointAt(nil)
			mirror.await("mirror", 1, "cannot be copied")
			mirror.run("consume state", 0, "^value\n$")
			mirror.run("mirror promote --force --dry-run", 0, "It would be truncated")
			source.pointAt(source)
		}
	})
}

// lagCompacted deletes a key and compacts its tombstone away while the copy is interrupted.
func lagCompacted(t *testing.T, interrupt func(source, mirror *site) (resume func())) {
	source, mirror := startPair(t, "log.cleaner.backoff.ms=50")
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config delete.retention.ms=1 "+
		"--config min.cleanable.dirty.ratio=0", 0)
	cl := source.client(kgo.DefaultProduceTopic("state"))
	write := func(key string, value []byte) {
		must(t, cl.ProduceSync(t.Context(), &kgo.Record{Key: []byte(key), Value: value}).FirstErr())
	}
	write("gone", []byte("value"))
	mirror.await("consume state", 0, "value")
	resume := interrupt(source, mirror)
	write("gone", nil)
	testenv.Eventually(t, timeout, func() error {
		write("kept", []byte("last"))
		_, err := source.try("consume state", 0, "^(last\n)+$")
		return err
	})
	resume()
	mirror.await("consume state", 0, "^(last\n)+$")
	mirror.cluster.Nodes[0].WaitLog("copying a compacted partition again")

	// The source might as well have lost that key.
	const named = "state-0: its new copy lacks 1 record that the source has deleted or lost"
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.await("mirror", 0, named)
	mirror.await("mirror promote --dry-run", 0, named)
	mirror.await("mirror promote --force", 0, named)
}

func TestSourceReturnsEmpty(t *testing.T) {
	source, mirror := startPair(t)
	source.run("kafka-topics --delete --topic orders", 0)
	mirror.await("mirror", 1, "it has none of the copied topics")
	mirror.run("mirror promote --force", 0, "Truncated at")
	mirror.wantOrders("a", "b")
}

// A follower of a tiered partition reports the start of its local log.
func TestStartInAFetchDeletesNothing(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.FetchResponse); ok && len(r.Topics) > 0 {
			r.Topics[0].Partitions[0].LogStartOffset = 2
		}
	})
	source.run("produce orders <c", 0)
	mirror.wantOrders("a", "b", "c")
	for range 4 { // the start would pass through a sample, a cut and a poll
		mirror.awaitCutAfter(time.Now())
	}
	mirror.run("consume orders", 0, "^a\nb\nc\n$")
}
