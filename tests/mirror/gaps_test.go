package mirror

import (
	"bytes"
	"fmt"
	"math"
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
	"oncelog/protocol"
)

// A gapped source has the compacted topic "state", whose offset 0 is removed because of offset 3.
type gapped struct {
	*site
	putBack func() // returns the source to its first three records
	end     int64
	limit   int64 // see withhold
	// witnessed counts the fetch responses from the first that has begun with the last batch.
	witnessed       atomic.Int64
	hidesSettings   atomic.Bool // see limitOffsets
	hidesCompaction atomic.Bool // the topic seems to have the policy delete
}

func startGapped(t *testing.T) *gapped {
	g := startCompacting(t)
	g.write("a", "old")
	g.write("b", "copied")
	g.write("c", "kept")
	g.putBack = g.keepDisk()
	g.write("a", "new")
	g.compactTo("copied\nkept\nnew\n")
	return g
}

// startCompacting returns a source whose topic is still empty.
func startCompacting(t *testing.T) *gapped {
	t.Parallel()
	g := &gapped{site: startOncelog(t, 1, "log.cleaner.backoff.ms=50"), limit: 2}
	g.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config min.cleanable.dirty.ratio=0", 0)
	return g
}

// compactTo writes another key until only the given values precede it.
func (g *gapped) compactTo(values string) {
	testenv.Eventually(g.t, timeout, func() error {
		g.write("d", "last")
		_, err := g.try("consume state", 0, "^"+values+"(last\n)+$")
		return err
	})
}

func (g *gapped) write(key, value string) {
	// Compaction would keep the header of an idempotent producer's batch.
	cl := g.client(kgo.DisableIdempotentWrite(), kgo.DefaultProduceTopic("state"))
	defer cl.Close()
	must(g.t, cl.ProduceSync(g.t.Context(), kgo.KeyStringRecord(key, value)).FirstErr())
	g.end++
}

// withhold lets a copy of the topic get only the offsets below limit.
func (g *gapped) withhold() {
	last := g.end - 1
	g.witnessed.Store(0)
	g.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		if ok && g.witnessed.Load() > 0 {
			g.witnessed.Add(1)
		}
		for i := 0; ok && i < len(r.Topics); i++ {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				first, _, err := protocol.SplitBatch(p.RecordBatches)
				switch {
				case err != nil:
				case first.Header().BaseOffset == last:
					g.witnessed.Add(1)
				case first.Header().BaseOffset < g.limit:
					p.RecordBatches = first
				default:
					p.RecordBatches = nil
				}
			}
		}
	})
}

// awaitWitness returns once the mirror has fetched the last batch, and has gone on.
func (g *gapped) awaitWitness() {
	testenv.WaitFor(g.t, timeout, "the mirror to fetch the last batch", func() bool {
		return g.witnessed.Load() >= 5
	})
}

// startLagging returns a mirror that has copied the gap, and not the record that is its reason.
func (g *gapped) startLagging() *site {
	g.withhold()
	mirror := startOncelog(g.t, 1, mirrorOf(g.t, g.clients()))
	mirror.await("consume state", 0, "^copied\n$")
	return mirror
}

func TestFirstCopyOfACompactedLogLacksKeys(t *testing.T) {
	source := startGapped(t)
	mirror := source.startLagging()
	file := filepath.Join(mirror.cluster.Nodes[0].Dir(), "state-0", "removal-horizon")
	horizon, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(horizon, fmt.Appendf(nil, "\n%d ", source.end)) {
		t.Errorf("the horizon is %q, and the source ends at %d: %v", horizon, source.end, err)
	}
	mirror.run("mirror promote --force --keep-all", 1, "keys may be missing", "--accept-loss")
}

// The source has the copy's last batch and as many records as before, but not the gap.
func TestSourceIsPutBackBehindAGap(t *testing.T) {
	source := startGapped(t)
	mirror := source.startLagging()
	source.awaitWitness()
	source.pointAt(nil)
	source.withhold()
	source.awaitWitness()
	if log := mirror.cluster.Nodes[0].Log(); strings.Contains(log, "partition again") {
		t.Errorf("a new connection has begun a new copy:\n%s", log)
	}

	source.putBackAndCutOver(mirror, source.end-3)
}

// The restart loses the witness, but the log still ends below its horizon.
func TestMirrorRestartsBehindAGap(t *testing.T) {
	source := startGapped(t)
	source.run("topic set state cleanup.policy=delete", 0) // The gap stays.
	mirror := source.startLagging()
	n := mirror.cluster.Nodes[0]
	source.pointAt(nil)
	n.Stop()
	n.Restart()
	source.putBackAndCutOver(mirror, 1) // The source stays below that horizon.
}

func (g *gapped) putBackAndCutOver(mirror *site, others int64) {
	g.pointAt(nil)
	g.putBack()
	for i := range others {
		g.write(fmt.Sprint(i), "other")
	}
	g.pointAt(g.site)
	mirror.await("mirror promote --dry-run", 0)
	mirror.awaitCutAfter(time.Now())
	mirror.run("mirror promote --force --dry-run", 0, "It would be truncated")
	mirror.run("mirror promote", 0, "without loss")
	mirror.await("consume state", 0, "^old\ncopied\nkept\n(other\n)+$")
}

// limitOffsets makes the source send only the batches below a limit, which may be changed.
func (g *gapped) limitOffsets(first int64) *atomic.Int64 {
	limit := new(atomic.Int64)
	limit.Store(first)
	g.rewrite(func(resp kmsg.Response) {
		described, ok := resp.(*kmsg.DescribeConfigsResponse)
		if ok && g.hidesSettings.Load() && described.Resources[0].ResourceName == "state" {
			described.Resources[0].ErrorCode = kerr.TopicAuthorizationFailed.Code
		}
		if ok && g.hidesCompaction.Load() {
			setConfig(described, "state", "cleanup.policy", "delete")
		}
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				size := 0
				for {
					b, _, err := protocol.SplitBatch(p.RecordBatches[size:])
					if err != nil || b.Header().BaseOffset >= limit.Load() {
						break
					}
					size += len(b)
				}
				p.RecordBatches = p.RecordBatches[:size]
			}
		}
	})
	return limit
}

// During a first copy, the source compacts a topic and purges its tombstones only for a while.
func TestTombstoneIsPurgedFromATopicThatIsNoLongerCompacted(t *testing.T) {
	source := startCompacting(t)
	source.run("topic set state cleanup.policy=delete delete.retention.ms=1", 0)
	source.write("gone", "value")
	source.write("b", "kept")
	limit := source.limitOffsets(1)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "^value\n$")
	source.hidesCompaction.Store(true) // A pass that saw it would postpone the return to delete.
	source.run("topic set state cleanup.policy=compact", 0)
	tombstone := &kgo.Record{Topic: "state", Key: []byte("gone")}
	cl := source.client(kgo.DisableIdempotentWrite())
	must(t, cl.ProduceSync(t.Context(), tombstone).FirstErr())
	source.compactTo("kept\n")
	source.run("topic set state cleanup.policy=delete delete.retention.ms=77777777", 0)
	mirror.await("kafka-topics --describe --topic state", 0, "cleanup.policy=delete", "77777777")
	limit.Store(math.MaxInt64)
	mirror.await("consume state", 0, "^kept\n(last\n)+$")
}

// The copy has caught up once, and its connection lasts. It must stay a state that the source had.
func TestLaggingLogTakesNoGapWithoutItsReason(t *testing.T) {
	source := startCompacting(t)
	source.write("a", "old")
	limit := source.limitOffsets(1)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.awaitCut(1)
	source.write("n", "first")
	source.write("b", "between")
	source.write("n", "second")
	source.compactTo("old\nbetween\nsecond\n")
	limit.Store(3)
	mirror.cluster.Nodes[0].WaitLog("copying a compacted partition again")
	mirror.run("consume state", 0, "^old\n$")
	limit.Store(math.MaxInt64)
	mirror.await("consume state", 0, "^old\nbetween\nsecond\n(last\n)+$")
}

func TestNewCopyWaitsUntilItIsLongerThanTheLog(t *testing.T) {
	source := startGapped(t)
	source.limit = 3
	source.withhold()
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "^copied\nkept\n$")
	source.pointAt(nil)
	source.putBack()
	source.pointAt(source.site)
	mirror.await("mirror", 1, "state-0: its new copy must be longer")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "state-0")
	source.write("e", "other")
	mirror.run("mirror promote", 0, "without loss")
	mirror.await("consume state", 0, "^old\ncopied\nkept\nother\n$")
}

func TestTombstoneIsPurgedInAnOutageDuringAFirstCopy(t *testing.T) {
	purgeUnseen(t, "the source cannot be copied",
		func(g *gapped) { g.pointAt(nil) }, func(g *gapped) { g.pointAt(g.site) })
}

func TestTombstoneIsPurgedWhileTheSettingsAreDenied(t *testing.T) {
	purgeUnseen(t, "lacks DESCRIBE_CONFIGS", func(g *gapped) { g.hidesSettings.Store(true) },
		func(g *gapped) { g.hidesSettings.Store(false) })
}

// purgeUnseen lowers delete.retention.ms during a first copy, between the calls of hide and show.
func purgeUnseen(t *testing.T, problem string, hide, show func(*gapped)) {
	source := startCompacting(t)
	source.write("gone", "value")
	source.write("b", "kept")
	source.write("c", "later")
	limit := source.limitOffsets(2)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "^value\nkept\n$")
	hide(source)
	mirror.await("mirror", 1, problem)
	source.run("topic set state delete.retention.ms=1", 0)
	tombstone := &kgo.Record{Topic: "state", Key: []byte("gone")}
	cl := source.client(kgo.DisableIdempotentWrite())
	must(t, cl.ProduceSync(t.Context(), tombstone).FirstErr())
	source.compactTo("kept\nlater\n")
	source.run("topic set state --reset delete.retention.ms", 0)
	show(source)
	source.run("topic set state segment.ms=2", 0)
	mirror.await("kafka-topics --describe --topic state", 0, "segment.ms=2")
	limit.Store(math.MaxInt64)
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume state", 0, "^kept\nlater\n(last\n)+$")
}
