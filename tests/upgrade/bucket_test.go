package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// tierEnd is the offset below which the records of orders are only in the bucket. The open
// transaction begins there, and keeps the rest on the disk.
const tierEnd = 7

const formatWithBucket = 8

func bucketURL(dir string) string { return "file:" + filepath.Join(dir, "bucket") }

func tiering(dir string) []string {
	return []string{
		"remote.log.storage.url=" + bucketURL(dir), "remote.log.storage.system.enable=true",
		"remote.log.manager.task.interval.ms=50",
		"backup.retention.ms=3153600000000", // 100 years, so that the sample's point stays
	}
}

// recordBucket leaves a node with a tiered topic, and its bucket with one point.
func recordBucket(t *testing.T, dir string) {
	noError(t, os.Mkdir(filepath.Join(dir, "bucket"), 0o755))
	s := startSite(t, dir, tiering(dir)...)
	s.fill(map[string]*string{
		"remote.storage.enable": new("true"), "local.retention.bytes": new("1"),
		"file.delete.delay.ms": new("0"), // A restore would turn a default into such a setting.
	})
	s.addUsers()
	s.awaitLocalStart(tierEnd)
	testenv.WaitFor(t, time.Minute, "the removal of the local copies", func() bool {
		found, _ := filepath.Glob(filepath.Join(s.Dir(), "orders-0/*.deleted"))
		return len(found) == 0
	})
	s.run("backup now")
	save(t, dir, "content.txt", s.describe())
	s.Stop()
}

// restore makes a node of the latest point in the bucket of dir, and returns its directory.
func restore(t *testing.T, dir, line string, patterns ...string) string {
	target := t.TempDir()
	flags := []string{"--config", os.DevNull}
	for _, s := range append(tiering(dir), "node.id=1", "log.dirs="+filepath.Join(target, "data")) {
		flags = append(flags, "--set", s)
	}
	runOffline(t, line, flags, patterns...)
	return target
}

// The node reads its tier, and adds a point to the earlier one without taking the bucket over.
func TestEarlierNodesKeepTheirBucket(t *testing.T) {
	t.Parallel()
	forEachSample(t, "bucket", func(t *testing.T, dir string) {
		s := startSite(t, dir, tiering(dir)...)
		s.awaitLocalStart(tierEnd)
		s.checkContent(dir)
		s.run("backup now")
		runOffline(t, "backup verify", []string{bucketURL(dir)})
	})
}

// The node that wrote the point is lost. The new one reads the tiered records from the bucket.
func TestEarlierPointsAreRestored(t *testing.T) {
	t.Parallel()
	forEachSample(t, "bucket", func(t *testing.T, dir string) {
		noError(t, os.RemoveAll(filepath.Join(dir, "data")))
		runOffline(t, "backup verify", []string{bucketURL(dir)})
		target := restore(t, dir, "restore --keep-tiered", "stay tiered",
			"Aborted 1 open transaction")
		s := startSite(t, target, tiering(dir)...)
		s.checkContent(dir)
		s.Stop()
		checkLogins(t, startLocked(t, target, tiering(dir)...))
	})
}

// With --download, the new node needs nothing from the bucket.
func TestEarlierTiersAreDownloaded(t *testing.T) {
	t.Parallel()
	forEachSample(t, "bucket", func(t *testing.T, dir string) {
		target := restore(t, dir, "restore --download")
		noError(t, os.RemoveAll(filepath.Join(dir, "bucket")))
		noError(t, os.Mkdir(filepath.Join(dir, "bucket"), 0o755))
		startSite(t, target, tiering(dir)...).checkContent(dir)
	})
}

// v0.5.0 deletes tiered records whoever shares them, so a restore of its backup downloads them.
func TestEarlierTiersAreNotSharedByDefault(t *testing.T) {
	t.Parallel()
	forEachSample(t, "bucket", func(t *testing.T, dir string) {
		shared := `"tieredBytes": [1-9]`
		if strings.HasSuffix(t.Name(), "v0.5.0.zip") {
			shared = `"tieredBytes": 0`
		}
		restore(t, dir, "restore --json", shared)
	})
}

func TestTopicOfAnEarlierBackupIsRestored(t *testing.T) {
	t.Parallel()
	forEachSample(t, "bucket", func(t *testing.T, dir string) {
		s := startSite(t, dir, tiering(dir)...)
		s.run("restore --topic orders --as copy")
	})
}

// TestRollingUpgradeWithABucket restarts three nodes one by one, while they tier and back up.
func TestRollingUpgradeWithABucket(t *testing.T) {
	if *rollFrom == "" {
		t.Skip("needs -roll-from")
	}
	earlier := buildRelease(t, *rollFrom)
	if dataFormat(t, earlier) < formatWithBucket {
		t.Skip("that release has no bucket")
	}
	for name, order := range map[string][]int32{"director first": {1, 2, 3}, "last": {3, 2, 1}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			noError(t, os.Mkdir(filepath.Join(dir, "bucket"), 0o755))
			r := startRoll(t, earlier, append(tiering(dir), "backup.interval.ms=500",
				"backup.retention.ms=4000", "log.retention.check.interval.ms=200",
				"log.initial.task.delay.ms=0")...)
			run := func(line string, code int, patterns ...string) {
				t.Helper()
				args := []string{"--bootstrap-server", strings.Join(r.Addrs(), ",")}
				r.await(func() error {
					_, err := brokertest.Command{Line: line, Args: args, Timeout: time.Minute}.Try(
						t, code, patterns...)
					return err
				})
			}
			load := r.startLoad("old-", 0)
			for _, topic := range load.Topics() {
				run("topic set "+topic+" remote.storage.enable=true segment.ms=500 "+
					"local.retention.ms=1", 0)
			}
			run("backup", 0, `Tiered: [1-9]`)
			for i, id := range order {
				n := r.Node(id)
				n.Stop()
				n.SetBinary(brokertest.Binary(t))
				n.Restart()
				r.await(r.healthy)
				r.awaitProgress(load)
				if i == 0 {
					run("backup", 1, "uploads pause until every node runs the new release")
					runOffline(t, "backup verify", []string{bucketURL(dir)})
				}
			}
			run("backup now", 0)
			run("backup", 0, `writes to the history [\w-]+\.`)
			r.await(func() error {
				if left, _ := filepath.Glob(dir + "/bucket/*/points/*"); left != nil {
					return fmt.Errorf("%v have not expired", left)
				}
				return nil
			})
			load.Finish(t)
			run("backup now", 0)
			r.Stop()
			runOffline(t, "backup verify", []string{bucketURL(dir)})
		})
	}
}
