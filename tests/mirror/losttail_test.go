package mirror

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// The source loses only records that the mirror has not copied, so nothing diverges.
func TestSampleOfALostTailTearsNoTransaction(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "paid")
	source.commitToBoth("first")
	putBack := source.keepDisk()
	mirror.awaitCutAfter(time.Now())

	var gate sampleGate
	source.rewrite(gate.rewrite)
	await := func(what string, reached func() bool) {
		testenv.Eventually(t, timeout, func() error {
			if !reached() {
				return fmt.Errorf("the mirror has not %s", what)
			}
			return nil
		})
	}
	await("asked for a sample", func() bool { return gate.refused.Load() > 0 })
	gate.withholds.Store(true)
	source.run("produce orders <lost <lost <lost", 0)
	gate.admitted.Store(1)
	await("taken a sample", func() bool { return gate.admitted.Load() == 0 })
	layouts := gate.layouts.Load()
	await("gone on", func() bool { return gate.layouts.Load() > layouts+5 })

	source.pointAt(nil)
	putBack()
	source.commitToBoth("second")
	source.run("produce orders <x <y <z", 0)
	gate.withholds.Store(false)
	gate.admitted.Store(1)
	source.rewrite(gate.rewrite)
	await("taken a sample", func() bool { return gate.admitted.Load() == 0 })
	refused := gate.refused.Load()
	await("recorded it", func() bool { return gate.refused.Load() > refused+1 })
	source.killAll()
	mirror.await("mirror promote --force --accept-loss", 0)
	orders := mirror.run("consume orders", 0, "first")
	paid := mirror.run("consume paid", 0, "first")
	if strings.Contains(orders, "second") != strings.Contains(paid, "second") {
		t.Errorf("a transaction is torn: orders has %q, and paid has %q", orders, paid)
	}
}

// A sampleGate lets a number of samples pass, and may withhold all records.
type sampleGate struct {
	admitted, refused, layouts atomic.Int64
	withholds                  atomic.Bool
}

func (g *sampleGate) rewrite(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.FetchResponse:
		if g.withholds.Load() {
			for _, t := range r.Topics {
				t.Partitions[0].RecordBatches = nil
			}
		}
	case *kmsg.MetadataResponse:
		g.layouts.Add(1)
	case *kmsg.ListOffsetsResponse:
		switch {
		case r.Topics[0].Topic != "orders":
		case g.admitted.Load() > 0:
			g.admitted.Add(-1)
		default:
			g.refused.Add(1)
			r.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
		}
	}
}

func TestRefilledLogTearsNoTransaction(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "paid")
	source.commitToBoth("first")
	putBack := source.keepDisk()
	mirror.awaitCutAfter(time.Now())
	segment := filepath.Join(mirror.dirs[0], "paid-0", "00000000000000000000.log")
	synced, err := os.Stat(segment)
	must(t, err)
	source.commitToBoth("undone")
	mirror.awaitCutAfter(time.Now())

	// A power failure takes the end of one copy, and of all the source's logs.
	mirror.killAll()
	must(t, os.Truncate(segment, synced.Size()))
	putBack()
	source.commitToBoth("other")
	mirror.cluster.Nodes[0].Restart()
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume paid", 0, "other")
	source.killAll()
	mirror.await("mirror promote --force --accept-loss", 1, "no consistent point.*has lost records")
}

// commitToBoth writes a value to "orders" and "paid" in one transaction.
func (s *site) commitToBoth(value string) {
	t := s.t
	cl := s.client(kgo.TransactionalID(value))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)},
		&kgo.Record{Topic: "paid", Value: []byte(value)}).FirstErr())
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
}

func TestKeptTopicThatHasLostRecordsNeedsConsent(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "paid")
	source.commitToBoth("first")
	mirror.awaitCutAfter(time.Now())
	segment := filepath.Join(mirror.dirs[0], "paid-0", "00000000000000000000.log")
	synced, err := os.Stat(segment)
	must(t, err)
	source.commitToBoth("second")
	mirror.awaitCutAfter(time.Now())
	source.run("topic delete paid -y", 0)
	mirror.await("mirror", 0, "paid: the source has deleted it")

	mirror.killAll()
	must(t, os.Truncate(segment, synced.Size()))
	mirror.cluster.Nodes[0].Restart()
	mirror.awaitCutAfter(time.Now())
	const named = "paid-0: the mirror has lost 2 offsets"
	mirror.await("mirror", 0, named)
	source.killAll()
	mirror.await("mirror promote --force --dry-run", 1, "lacks 2 offsets, in 1 partition")
	mirror.await("mirror promote --force --accept-loss", 0, named)
}

func TestLedgerThatGoesBackUndoesNoCompaction(t *testing.T) {
	source := startCompacting(t)
	source.write("a", "old")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "log.cleaner.backoff.ms=50")
	mirror.await("consume state", 0, "old")
	mirror.awaitCutAfter(time.Now())
	ledgers := filepath.Join(mirror.dirs[0], "__mirror_samples-0", "00000000000000000000.log")
	early, err := os.Stat(ledgers)
	must(t, err)
	source.write("a", "new")
	testenv.Eventually(t, timeout, func() error {
		source.write(fmt.Sprint("key", source.end), "last")
		_, err := mirror.try("consume state", 0, "^new\n")
		return err
	})
	source.killAll()
	mirror.killAll()
	must(t, os.Truncate(ledgers, early.Size()))
	must(t, os.Remove(filepath.Join(mirror.dirs[0], "mirror-serial"))) // It has gone back too.
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror promote --force --accept-loss", 1, "point is lost.*compacted")
	mirror.await("mirror", 1, "no consistent point")
}

func TestOtherNodesNoticeThatTheLedgerHasGoneBack(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()), "default.replication.factor=1")
	mirror.awaitCut(1)
	var holder int
	var ledgers string
	var early os.FileInfo
	for i, dir := range mirror.dirs {
		name := filepath.Join(dir, "__mirror_samples-0", "00000000000000000000.log")
		if info, err := os.Stat(name); err == nil {
			holder = i
			ledgers = name
			early = info
		}
	}
	mirror.awaitCutAfter(time.Now())
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	mirror.kill(holder)
	must(t, os.Truncate(ledgers, early.Size()))
	mirror.cluster.Nodes[holder].Restart()
	mirror.await("mirror promote --force --accept-loss", 1, "gone back in time")
}

func TestKeptTopicIsDoubtedAfterTheLedgerHasGoneBack(t *testing.T) {
	source, mirror := startPair(t)
	source.createTopics(1, "paid")
	source.commitToBoth("first")
	mirror.awaitCutAfter(time.Now())
	ledgers := filepath.Join(mirror.dirs[0], "__mirror_samples-0", "00000000000000000000.log")
	early, err := os.Stat(ledgers)
	must(t, err)
	source.run("topic delete paid -y", 0)
	mirror.await("mirror", 0, "paid: the source has deleted it")
	mirror.awaitCutAfter(time.Now())

	mirror.killAll()
	must(t, os.Truncate(ledgers, early.Size()))
	mirror.cluster.Nodes[0].Restart()
	mirror.awaitCutAfter(time.Now())
	mirror.await("mirror", 0, "paid-0: it may have lost records")
	source.killAll()
	mirror.await("mirror promote --force", 1, "Records may be missing.*--accept-loss")
}
