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
	putBack func() // returns the source to its first three records
	end     int64
	// witnessed counts the fetch responses from the first that has begun with the last batch.
	witnessed atomic.Int64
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
				case first.Header().BaseOffset == 1:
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

	source.putBackAndCutOver(mirror)
}

// The restart loses the witness, but the metadata remembers the gap.
func TestMirrorRestartsBehindAGap(t *testing.T) {
	source := startGapped(t)
	mirror := source.startLagging()
	n := mirror.cluster.Nodes[0]
	testenv.WaitFor(t, timeout, "the gap to be in the metadata", func() bool {
		metadata, _ := os.ReadFile(filepath.Join(n.Dir(), "raft", "metadata.db"))
		return bytes.Contains(metadata, []byte(`"gapped"`))
	})
	source.pointAt(nil)
	n.Stop()
	n.Restart()
	source.putBackAndCutOver(mirror)
}

func (g *gapped) putBackAndCutOver(mirror *site) {
	g.pointAt(nil)
	g.putBack()
	for i := range g.end - 3 {
		g.write(fmt.Sprint(i), "other")
	}
	g.pointAt(g.site)
	mirror.run("mirror promote", 0, "without loss")
	mirror.await("consume state", 0, "^old\ncopied\nkept\n(other\n)+$")
}
