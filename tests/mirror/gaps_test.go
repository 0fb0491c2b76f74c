package mirror

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
)

// A gapped source has the compacted topic "state", whose offset 0 is removed because of offset 3.
type gapped struct {
	*site
	putBack   func() // returns the source to its first three records
	end       int64
	witnesses atomic.Int64 // the responses that have begun with the last batch
}

func startGapped(t *testing.T) *gapped {
	t.Parallel()
	g := &gapped{site: startOncelog(t, 1, "log.cleaner.backoff.ms=50")}
	g.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config min.cleanable.dirty.ratio=0", 0)
	g.write("a", "old")
	g.write("b", "copied")
	g.write("c", "kept")
	g.putBack = g.keepDisk()
	g.write("a", "new")
	testenv.Eventually(t, timeout, func() error {
		g.write("d", "last")
		_, err := g.try("consume state", 0, "^copied\nkept\nnew\n(last\n)+$")
		return err
	})
	return g
}

func (g *gapped) write(key, value string) {
	// Compaction would keep the header of an idempotent producer's batch.
	cl := g.client(kgo.DisableIdempotentWrite(), kgo.DefaultProduceTopic("state"))
	defer cl.Close()
	must(g.t, cl.ProduceSync(g.t.Context(), kgo.KeyStringRecord(key, value)).FirstErr())
	g.end++
}

// withhold lets a copy of the topic get only the batch at offset 1.
func (g *gapped) withhold() {
	last := g.end - 1
	g.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				first, _, err := protocol.SplitBatch(p.RecordBatches)
				switch {
				case err != nil:
				case first.Header().BaseOffset == last:
					g.witnesses.Add(1)
				case first.Header().BaseOffset == 1:
					p.RecordBatches = first
				default:
					p.RecordBatches = nil
				}
			}
		}
	})
}

func (g *gapped) awaitWitnesses(n int64) {
	n += g.witnesses.Load()
	testenv.WaitFor(g.t, timeout, "the mirror to fetch the last batch", func() bool {
		return g.witnesses.Load() >= n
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
	source.awaitWitnesses(2)
	source.pointAt(nil)
	source.withhold()
	source.awaitWitnesses(3)
	if log := mirror.cluster.Nodes[0].Log(); strings.Contains(log, "partition again") {
		t.Errorf("a new connection has begun a new copy:\n%s", log)
	}

	source.pointAt(nil)
	source.putBack()
	for i := range source.end - 3 {
		source.write(fmt.Sprint(i), "other")
	}
	source.pointAt(source.site)
	mirror.run("mirror promote", 0, "without loss")
	mirror.await("consume state", 0, "^old\ncopied\nkept\n(other\n)+$")
}
