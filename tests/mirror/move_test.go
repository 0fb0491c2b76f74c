package mirror

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/workload"
)

var kills = flag.Int("kills", 1, "how often TestStandby kills a source")

// move is the manual's procedure. If kill is set, the node that directs the mirror dies during it.
// It returns the directories of the other nodes.
func move(source, mirror *site, kill bool) (dirs []string) {
	director := regexp.MustCompile(`Leader: (\d)`).FindStringSubmatch(
		mirror.await("kafka-topics --describe --topic __mirror_samples", 0, `Isr: \d,\d,\d`))[1]
	victim, _ := strconv.Atoi(director)
	mirror.await("mirror", 0, `It is 0\.\d s behind`)
	source.pointAt(mirror)
	promoted := make(chan error, 1)
	go func() {
		_, err := mirror.try("mirror promote", 0, "Promoted without loss")
		promoted <- err
	}()
	dirs = slices.Clone(mirror.dirs)
	if kill {
		workload.Wait(mirror.t.Context(), rand.N(1500*time.Millisecond))
		mirror.cluster.Node(int32(victim)).Kill()
		dirs = slices.Delete(dirs, victim-1, victim)
	}
	must(mirror.t, <-promoted)
	return dirs
}

func newLoad(t *testing.T, source *site, prefix string) *workload.Load {
	l := workload.New(t.Context(), workload.Options{
		Brokers: source.clients(), Prefix: prefix, Seed: rand.Uint64(), Strict: true,
		Timeout: timeout, SessionTimeout: 20 * time.Second, Pause: 50 * time.Millisecond,
		// With the load's short backoff, the default number would last for less than a second.
		Login: []kgo.Opt{kgo.RequestRetries(1000)},
	})
	t.Cleanup(l.Close)
	source.createTopics(workload.Partitions, l.Topics()...)
	return l
}

func awaitProgress(t *testing.T, l *workload.Load) {
	t.Helper()
	stalled := l.Progress()
	testenv.Eventually(t, 2*timeout, func() error {
		if names := stalled(); len(names) > 0 {
			return fmt.Errorf("%v make no progress", names)
		}
		return nil
	})
}

func TestMove(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 3)
	l := newLoad(t, source, "")
	l.Replicas = 3 // adds a share, a streams and a consumer group
	l.Start()
	mirror := startOncelog(t, 3, mirrorOf(t, source.direct))
	awaitProgress(t, l)
	mirror.awaitCut(4)
	mirror.await("mirror promote --dry-run", 1, "nothing has changed: .*it is still written")
	l.LongestPause()
	dirs := move(source, mirror, true)
	awaitProgress(t, l)
	t.Logf("the longest pause is %v", l.LongestPause())
	l.Finish(t)
	wantSameBytes(t, source, dirs...)
	mirror.run("mirror", 0, "began as a mirror", "Promoted without loss")
}

func TestOpenTransactionCommitsOnTheMirror(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	cl := source.clients().NewClient(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	defer cl.Close()
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("before")).FirstErr())
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.awaitCut(1)
	mirror.await("mirror promote --dry-run", 0, "would be promoted without loss. 1 open")
	mirror.run("mirror", 0, "It is .* behind")

	source.pointAt(mirror)
	mirror.run("mirror promote", 0, "1 open transaction")
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("after")).FirstErr())
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	mirror.await("consume orders", 0, "^before\nafter\n$")

	source.run("produce orders <forgotten", 0)
	source.await("kafka-consumer-groups --group g --topic orders --reset-offsets --to-offset 1 "+
		"--execute", 0)
	mirror.await("mirror", 1, "orders-0: it was written on the source after the promotion",
		`__consumer_offsets-\d: it was written`)
	mirror.wantPage("/metrics", "oncelog_mirror_late_partitions [2-9]")
	mirror.run("mirror promote --force", 0, "promoted already")
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.cluster.Stop()
	mirror.cluster.Start()
	mirror.cluster.Nodes[0].WaitLog("mirror.source.config only serves to watch")
	mirror.run("produce orders --transaction <later", 0)
	mirror.await("consume orders", 0, "^before\nafter\nlater\n$")
}

func TestGroupsContinueWithoutARebalance(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1, "group.consumer.session.timeout.ms=60000")
	source.createTopics(1, "orders")
	source.run("produce orders <a", 0)
	identities := map[*kgo.Client]string{}
	read := func(cl *kgo.Client, want string) string {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var records []*kgo.Record
		for records == nil && ctx.Err() == nil {
			records = cl.PollFetches(ctx).Records()
		}
		if len(records) != 1 || string(records[0].Value) != want {
			t.Fatalf("got %v, want %s", records, want)
		}
		must(t, cl.CommitUncommittedOffsets(ctx))
		member, generation := cl.GroupMetadata()
		if isKafka40() && cl.OptValue(kgo.ConsumerGroup) == "consumer" {
			return member // its records lack the hash of the topics, so the epoch rises once
		}
		return fmt.Sprint(member, " ", generation)
	}
	var revoked atomic.Int32
	count := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
		revoked.Add(int32(len(lost)))
	}
	groups := map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}}
	for group, opts := range groups {
		cl := source.clients().NewClient(append(opts, kgo.ConsumerGroup(group),
			kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.RequestRetries(1000),
			kgo.OnPartitionsRevoked(count), kgo.OnPartitionsLost(count))...)
		defer cl.Close()
		identities[cl] = read(cl, "a")
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct),
		"group.consumer.session.timeout.ms=60000")
	mirror.awaitCut(1)
	source.pointAt(mirror)
	mirror.run("mirror promote", 0, "2 groups continue")
	mirror.run("produce orders <b", 0)
	for cl, before := range identities {
		if after := read(cl, "b"); after != before {
			t.Errorf("the member and its generation were %s, and are %s", before, after)
		}
	}
	if n := revoked.Load(); n > 0 {
		t.Errorf("the members have given up partitions %d times", n)
	}
}

func TestCompactedSource(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 1, "log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0")
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.ms=1 --config min.cleanable.dirty.ratio=0", 0)
	cl := source.client(kgo.TransactionalID("t"), kgo.DefaultProduceTopic("state"))
	write := func(key, value string, how kgo.TransactionEndTry) {
		must(t, cl.BeginTransaction())
		must(t, cl.ProduceSync(t.Context(), kgo.KeyStringRecord(key, value)).FirstErr())
		must(t, cl.EndTransaction(t.Context(), how))
	}
	write("a", "old", kgo.TryCommit)
	write("a", "new", kgo.TryCommit)
	write("a", "aborted", kgo.TryAbort)
	testenv.Eventually(t, timeout, func() (err error) {
		write("b", "last", kgo.TryCommit)
		_, err = source.try("consume state", 0, "^new\n(last\n)+$")
		return err
	})
	mirror := startOncelog(t, 3, mirrorOf(t, source.direct))
	mirror.awaitCut(1)
	mirror.run("mirror promote", 0, "Promoted without loss")
	mirror.await("consume state", 0, "^new\n(last\n)+$")
	mirror.await("cluster verify", 0)
}

func startChain(t *testing.T, source *site) *workload.Chain {
	source.createTopics(workload.ChainPartitions, workload.ChainTopics()...)
	c := workload.StartChain(t.Context(), workload.ChainOptions{
		Brokers: source.clients(), Seed: rand.Uint64(), Writers: 4, Mixed: true,
		Timeout: timeout, Log: t.Logf,
		Pause:  func() time.Duration { return 20 * time.Millisecond },
		Client: func(string, bool) []kgo.Opt { return nil },
	})
	t.Cleanup(c.Close)
	awaitChain(t, c)
	return c
}

func awaitChain(t *testing.T, c *workload.Chain) {
	t.Helper()
	now := time.Now()
	testenv.Eventually(t, timeout, func() error { return c.Stalled(now) })
}

func finishChain(t *testing.T, c *workload.Chain, loss workload.Loss) {
	t.Helper()
	awaitChain(t, c)
	c.Drain()
	testenv.Eventually(t, timeout, func() error { return c.Check(t.Context(), loss) })
}

func TestStandby(t *testing.T) {
	for i := range *kills {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			takeTurn(t)
			source := startSource(t, []int{3, 1}[i%2])
			mirror := startOncelog(t, []int{1, 1, 3}[i%3], mirrorOf(t, source.direct))
			c := startChain(t, source)
			if i%4 == 2 { // its leaders and coordinators have just moved
				source.kill(rand.N(3))
				awaitChain(t, c)
			}
			mirror.awaitCutAfter(time.Now())
			died := time.Now()
			source.killAll()

			var p report.Promotion
			must(t, json.Unmarshal([]byte(mirror.run("mirror promote --force --json", 0)), &p))
			t.Logf("the cut is %.1f s old: %d offsets removed, %d completed, %d aborted",
				died.Sub(p.Cut).Seconds(), p.RemovedOffsets, p.Completed, p.Aborted)
			c.Restart()
			loss := workload.Loss{From: p.Cut, To: time.Now()}
			source.pointAt(mirror)
			finishChain(t, c, loss)
		})
	}
}

func TestGoBackBeforeTheFirstWrite(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 1)
	c := startChain(t, source)
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	source.pointAt(nil)
	mirror.run("mirror promote", 0, "Promoted without loss")
	mirror.cluster.Nodes[0].AllowErrors()
	source.pointAt(source)
	c.Restart()
	mirror.await("mirror", 1, "it was written on the source after the promotion")
	finishChain(t, c, workload.Loss{})
}

func TestSourceThatCannotBeWatchedIsNamed(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	setting := mirrorOf(t, source.direct)
	mirror := startOncelog(t, 1, setting)
	mirror.await("mirror promote", 0, "Promoted without loss")
	mirror.run("topic delete __mirror_samples --yes", 1, "still needs this topic")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	node.Set("mirror.source.config=")
	node.Restart()
	mirror.await("mirror", 0, "could not be asked: .*lacks the setting")
	source.run("produce orders <late", 0)
	node.Stop()
	node.Set(setting)
	node.Restart()
	node.AllowErrors()
	out := mirror.await("mirror", 1, "written on the source after the promotion")
	if strings.Contains(out, "could not be asked") {
		t.Errorf("the source still counts as unwatched: %s", out)
	}
}

func TestGoBackLater(t *testing.T) {
	takeTurn(t)
	first := startOncelog(t, 1)
	c := startChain(t, first)
	second := startOncelog(t, 1, mirrorOf(t, first.direct))
	second.awaitCut(4)
	first.pointAt(second)
	second.run("mirror promote", 0, "Promoted without loss")
	awaitChain(t, c)

	n := first.cluster.Nodes[0]
	n.Stop()
	n.Wipe()
	n.Set(mirrorOf(t, second.direct))
	n.Restart()
	first.awaitCut(4)
	first.pointAt(first)
	second.pointAt(first)
	second.cluster.Nodes[0].AllowErrors() // it may see the writes to its former source
	first.run("mirror promote", 0, "Promoted without loss")
	second.cluster.Stop()
	finishChain(t, c, workload.Loss{})
}
