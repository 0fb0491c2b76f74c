package mirror

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const (
	heldNote   = "state-0: a complete new copy replaces its log once"
	heldValues = "^old\nsecond\n(last\n)+$"
)

// A holding mirror has a ready copy of "state", and gets no records of "orders" while lags is set.
type holding struct {
	*site
	source *gapped // putBack returns it to the mirror's old log
	orders kadm.TopicID
	lags   atomic.Bool
}

func startHolding(t *testing.T, nodes int) *holding {
	source := startCompacting(t)
	source.createTopics(1, "orders")
	topics, err := kadm.NewClient(source.client()).ListTopics(t.Context(), "orders")
	must(t, err)
	source.write("a", "old")
	source.putBack = source.keepDisk()
	h := &holding{source: source, orders: topics["orders"].ID}
	h.site = startOncelog(t, nodes, mirrorOf(t, source.clients()))
	h.awaitCut(2)
	h.lags.Store(true)
	h.duringOutage(func() {
		source.run("produce orders <late", 0)
		source.write("n", "first")
		source.write("n", "second")
		source.compactTo("old\nsecond\n")
	})
	return h
}

// duringOutage returns once the mirror has reported an outage, and has reached the source again.
func (h *holding) duringOutage(change func()) {
	h.source.pointAt(nil)
	change()
	h.await("mirror", 1, "the source cannot be copied",
		`It is (([2-9]|\d\d)\.\d s|\d+m\d+s) behind`)
	h.source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && h.lags.Load() && i < len(r.Topics); i++ {
			if r.Topics[i].TopicID == h.orders {
				r.Topics[i].Partitions[0].ErrorCode = kerr.KafkaStorageError.Code
			}
		}
	})
	h.await("mirror", 1, heldNote, "orders-0: .*KAFKA_STORAGE_ERROR")
}

// holder returns the node that has made the ready copy.
func (h *holding) holder() *brokertest.Node {
	return h.cluster.Nodes[slices.IndexFunc(h.cluster.Nodes, func(n *brokertest.Node) bool {
		return strings.Contains(n.Log(), "partition again")
	})]
}

func (h *holding) awaitSetAside(value string) {
	awaitAside(h.t, h.dirs[0], value)
}

func awaitAside(t testing.TB, logDir, value string) {
	testenv.WaitFor(t, timeout, value+" in .truncated", func() bool {
		dirs, _ := filepath.Glob(filepath.Join(logDir, ".truncated", "*"))
		return slices.ContainsFunc(dirs, func(dir string) bool {
			return bytes.Contains(slices.Concat(readLog(t, dir)...), []byte(value))
		})
	})
}

func TestHeldCopySurvivesARestart(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.source.killAll()
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.await("mirror", 1, heldNote)
	mirror.run("mirror promote --force", 1, `leave out \d+ offsets in new copies`, "--keep-all")
	mirror.run("mirror promote --force --keep-all", 0)
	mirror.run("consume state", 0, heldValues)
}

func TestPromotionToThePointSetsAHeldCopyAside(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.duringOutage(func() {})
	mirror.await("mirror promote --dry-run", 1, "orders-0")
	mirror.source.killAll()
	mirror.run("mirror promote --force --accept-loss", 0, `Removed \d+ later offsets`)
	mirror.run("consume state", 0, "^old\n$")
	mirror.awaitSetAside("second")
}

func TestHeldCopyOfADeletedTopicBecomesItsLog(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.source.run("kafka-topics --delete --topic state", 0)
	mirror.await("mirror", 1, "state: the source has deleted it", heldNote)
	mirror.lags.Store(false)
	mirror.await("consume state", 0, heldValues)
}

func TestHeldCopyOfAReplacedTopicIsSetAside(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.source.run("kafka-topics --delete --topic state", 0)
	mirror.source.run("topic create state", 0)
	mirror.awaitSetAside("second")
}

// The source still has all of the old log.
func TestSourceIsPutBackBehindAHeldCopy(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.holder().AllowErrors()
	mirror.source.putBack()
	mirror.await("mirror", 1, "state-0: the source no longer has what was copied")
	mirror.run("mirror promote --still 0s --timeout 1s", 1)
	mirror.run("mirror promote --force --keep-all", 0)
	mirror.run("consume state", 0, heldValues)
}

func TestHeldCopyIsCopiedAgainAfterAGap(t *testing.T) {
	mirror := startHolding(t, 1)
	source := mirror.source
	mirror.duringOutage(func() {
		source.write("n", "third")
		source.write("n", "fourth")
		source.compactTo("old\nfourth\n")
	})
	testenv.WaitFor(t, timeout, "another copy", func() bool {
		return strings.Count(mirror.holder().Log(), "partition again") > 1
	})
	mirror.run("consume state", 0, "^old\n$")
	mirror.lags.Store(false)
	mirror.awaitCutAfter(time.Now())
	mirror.run("mirror promote", 0, "without loss")
	mirror.run("consume state", 0, "^old\nfourth\n(last\n)+$")
}

func TestPromotionWaitsForTheNodeWithAHeldCopy(t *testing.T) {
	mirror := startHolding(t, 3)
	mirror.source.killAll()
	mirror.run("mirror promote --force --dry-run", 1, "in new copies")
	holder := mirror.holder()
	holder.Kill()
	mirror.run("mirror promote --force --keep-all", 1, "start that node")
	holder.Restart()
	mirror.await("mirror", 1, heldNote)
	mirror.run("mirror promote --force --keep-all", 0)
	mirror.run("consume state", 0, heldValues)
}

// Compaction has removed the batch at which the held copy ends, so only an earlier one differs.
func TestSourceIsPutBackAndCompactedBehindAHeldCopy(t *testing.T) {
	mirror := startHolding(t, 1)
	mirror.holder().AllowErrors()
	source := mirror.source
	source.pointAt(nil)
	source.putBack()
	source.write("x", "one")
	source.write("y", "two")
	for range source.end {
		source.write("z", "three")
	}
	source.compactTo("old\none\ntwo\nthree\n")
	source.pointAt(source.site)
	mirror.await("mirror", 1, "state-0: the source no longer has what was copied")
}

func TestHeldCopyOfADeletedTopicIsRememberedWithoutItsNode(t *testing.T) {
	mirror := startHolding(t, 3)
	mirror.source.run("kafka-topics --delete --topic state", 0)
	mirror.await("mirror", 1, "state: the source has deleted it", heldNote)
	holder := mirror.holder()
	holder.Stop()
	mirror.lags.Store(false)
	mirror.awaitCutAfter(time.Now())
	mirror.run("mirror promote --force --keep-all", 1, "start that node")
	holder.Restart()
	mirror.await("consume state", 0, heldValues)
}

func TestNodeWithAHeldCopyLeadsAgain(t *testing.T) {
	mirror := startHolding(t, 3)
	mirror.source.pointAt(nil)
	holder := mirror.holder()
	holder.Stop()
	holder.Restart()
	holder.AllowErrors()
	mirror.source.putBack()
	mirror.source.pointAt(mirror.source.site)
	mirror.await("mirror", 1, "state-0: the source no longer has what was copied")
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.run("consume state", 0, heldValues)
}

func TestHeldCopyIsRememberedBeyondASourceThatIsPutBack(t *testing.T) {
	mirror := startHolding(t, 3)
	mirror.source.pointAt(nil)
	mirror.holder().Stop()
	mirror.source.putBack()
	mirror.source.pointAt(mirror.source.site)
	mirror.awaitCutAfter(time.Now())
	mirror.run("mirror promote --force --keep-all", 1, "start that node")
}
