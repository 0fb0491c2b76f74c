package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

func TestCompactionThatTheMirrorHasMissedIsFound(t *testing.T) {
	source := startCompacting(t)
	source.run("topic set state cleanup.policy=delete", 0)
	for _, value := range []string{"secret", "1", "2", "3", "4", "5", "redacted"} {
		source.write("a", value)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "redacted")
	source.pointAt(nil)
	source.run("topic set state cleanup.policy=compact", 0)
	source.compactTo("redacted\n")
	source.run("topic set state cleanup.policy=delete retention.bytes=300", 0)
	source.pointAt(source.site)
	mirror.await("mirror promote --dry-run", 0, "state: its compaction on the source",
		"set retention.bytes=300 again")
}

func TestMissedCompactionIsFoundInALogOfOneSegment(t *testing.T) {
	source := startCompacting(t)
	source.run("topic set state cleanup.policy=delete segment.ms=3600000", 0)
	for _, value := range []string{"secret", "1", "2", "3", "redacted"} {
		source.write("a", value)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "redacted")
	source.pointAt(nil)
	source.run("topic set state cleanup.policy=compact segment.ms=1", 0)
	source.compactTo("redacted\n")
	source.run("topic set state cleanup.policy=delete segment.ms=3600000", 0)
	source.pointAt(source.site)
	mirror.await("mirror promote --dry-run", 0, "state: its compaction on the source")
}

func TestMissedCompactionIsFoundInATrimmedLog(t *testing.T) {
	source := startCompacting(t)
	source.run("topic set state cleanup.policy=delete segment.ms=3600000", 0)
	for _, value := range []string{"old", strings.Repeat("secret", 200), "redacted"} {
		source.write("a", value)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "redacted")
	source.run("topic trim state --before 1 -y", 0)
	mirror.await("consume state", 0, "^secret")
	source.pointAt(nil)
	source.run("topic set state cleanup.policy=compact segment.ms=1", 0)
	source.compactTo("redacted\n")
	source.run("topic set state cleanup.policy=delete segment.ms=3600000", 0)
	source.pointAt(source.site)
	mirror.await("mirror promote --dry-run", 0, "state: its compaction on the source")
}

func TestSizeLimitStaysOnlyIfTheSourceTellsTheSize(t *testing.T) {
	source := startCompacting(t)
	source.run("topic set state cleanup.policy=delete retention.bytes=300", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	for i := range 4 { // Each gets its own segment of 70 bytes.
		source.write("a", "x")
		mirror.await("consume state", 0, fmt.Sprintf("^(x\n){%d}$", i+1))
	}
	mirror.awaitCut(1)
	if out := mirror.await("mirror promote --dry-run", 0); strings.Contains(out, "size limit") {
		t.Errorf("a topic with the source's size loses its limit: %s", out)
	}
	mirror.await("mirror promote --force --dry-run", 0, "set retention.bytes=300 again")
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeLogDirsResponse); ok {
			r.Dirs = nil
		}
	})
	mirror.await("mirror promote --dry-run", 0, "less room.* set retention.bytes=300 again")
	source.killAll()
	mirror.run("mirror promote --force", 0, "less room", "may still have them")
	mirror.run("kafka-topics --describe --topic state", 0, "retention.bytes=-1")
}

func TestVerifyCountsValuesThatOnlyTheSourceHasCompacted(t *testing.T) {
	const year = "topic set state min.compaction.lag.ms=31536000000"
	source := startCompacting(t)
	source.run(year, 0)
	source.write("a", "secret")
	source.write("a", "redacted")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "redacted")
	source.pointAt(nil)
	source.run("topic set state min.compaction.lag.ms=0", 0)
	testenv.Eventually(t, timeout, func() error {
		// A repeated key would leave a gap, for which the mirror copies the log again.
		source.write(fmt.Sprint("key", source.end), "last")
		_, err := source.try("consume state", 0, "^redacted\n")
		return err
	})
	source.run(year, 0)
	source.pointAt(source.site)
	mirror.await(verifyAgainst(source.site), 0, "state: the mirror still has .* earlier value")
}

func TestOnlyTheSourcesSizeExplainsADeletion(t *testing.T) {
	const exact = 2 * 69
	for name, size := range map[string]int64{
		"at its limit": exact, "compacted": exact - 1, "with the trimmed bytes": exact + 69,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := startOncelog(t, 1)
			source.run("topic create orders retention.bytes=100", 0)
			for _, value := range []string{"a", "b", "c"} { // Each has 69 bytes.
				source.run("produce orders <"+value, 0)
			}
			mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
			mirror.await("mirror promote --dry-run", 0)
			source.rewrite(func(resp kmsg.Response) {
				if r, ok := resp.(*kmsg.DescribeLogDirsResponse); ok {
					for _, topic := range r.Dirs[0].Topics {
						topic.Partitions[0].Size = size
					}
				}
			})
			source.trimOrders(1)
			mirror.wantOrders("b", "c")
			out := mirror.await("mirror", 0)
			if named := strings.Contains(out, "deleted records before"); named != (size != exact) {
				t.Error(out)
			}
		})
	}
}

func TestSizeExplainsNoDeletionDuringAnOutage(t *testing.T) {
	source := startOncelog(t, 1)
	source.run("topic create orders retention.bytes=100", 0)
	for _, value := range []string{"a", "b", "c"} { // Each has 69 bytes.
		source.run("produce orders <"+value, 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --dry-run", 0)
	mirror.cluster.Nodes[0].Stop()
	source.trimOrders(1)
	source.rewrite(func(resp kmsg.Response) { // It is compacted, and still counts what is trimmed.
		if r, ok := resp.(*kmsg.DescribeLogDirsResponse); ok {
			for _, topic := range r.Dirs[0].Topics {
				topic.Partitions[0].Size = 2 * 69
			}
		}
	})
	mirror.cluster.Nodes[0].Restart()
	mirror.wantOrders("b", "c")
	mirror.await("mirror", 0, "has deleted records before")
}

func TestRetentionBySizeOfABusyLogIsNotSetAside(t *testing.T) {
	source := startSource(t, 1, "log.retention.check.interval.ms=1000",
		"log.initial.task.delay.ms=0")
	source.run("topic create orders retention.bytes=2000000 segment.bytes=1048576", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --dry-run", 0)
	cl := source.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	testenv.Eventually(t, timeout, func() error {
		for range 20 {
			record := &kgo.Record{Topic: "orders", Value: make([]byte, 10_000)}
			must(t, cl.ProduceSync(t.Context(), record).FirstErr())
			workload.Wait(t.Context(), 10*time.Millisecond)
		}
		_, err := mirror.try("topic describe orders --json", 0, `"start\w*": ?([3-9]\d\d|\d{4})`)
		return err
	})
	if out := mirror.await("mirror", 0); strings.Contains(out, "has deleted records before") {
		t.Error(out)
	}
}
