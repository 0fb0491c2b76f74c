package operations

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func (m *machine) addSetting(line string) {
	must(m.t, os.WriteFile(m.file, []byte(readFile(m.t, m.file)+"\n"+line), 0o600))
}

func TestSettingsReachEveryNode(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.awaitRest(3, 3, 0)
	ask := connect(t, f.machines[0].addr)
	f.run("config diff", 0, "the same settings")
	f.run("config set log.retention.ms=86400000", 0, "log.retention.ms=86400000 is in force")
	f.run("config set group.min.session.timeout.ms=2000000", 1,
		"node 1 refuses that: .*greater than")
	f.run("config set num.partitions=zero", 2, "zero")
	f.run("config set listeners=PLAINTEXT://:1", 2, "belongs to one machine")
	f.run("config set log.retention.hours=2", 2, "log.retention.ms=7200000")
	f.run("config set socket.request.max.bytes=100", 2, "could lock out")
	f.run("config set super.users=User:eve", 2, "belongs to one machine")
	f.run("config set remote.log.storage.url=file:/tmp", 1, "backup setup")

	down := f.machines[2]
	down.broker.stop()
	f.run("config set auto.create.topics.enable=false", 0,
		"A restart of nodes 1,2 applies auto.create.topics.enable=false", "Node 3 has not answered")
	f.await("cluster restart", 1, "no node was restarted: node 3 is down")
	down.start()
	down.broker.awaitLine("because the cluster has newer settings")
	f.await("config diff", 1, `"true" on nodes 1,2 \(default\), and "false" on node 3`)
	f.run("doctor --json", 0, "A restart of nodes 1,2 applies")
	f.await("cluster restart --needed", 0, "Node 1 is back", "Node 2 is back", "Restarted 2 nodes")
	ask.run("config get auto.create.topics.enable", 0, "^false\n$")

	f.grow(4, "--open")
	f.await("config diff", 0, "the same settings")
	f.run("config unset auto.create.topics.enable", 0, "nodes 1,2,3,4 applies .*enable=true")
}

func TestRestartChecksEveryNodeBeforeTheFirstStops(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	controller := newMachine(t)
	controller.start("join", f.invite("--open"), "--roles", "controller")
	f.awaitRest(3, 3, 0)
	good := readFile(t, controller.file)
	controller.addSetting("num.partitions=zero")
	f.run("config diff", 1, "Node 3 would not start again: .*num.partitions=zero")
	f.run("cluster restart", 1, "no node was restarted: node 3 cannot restart: .*num.partitions")
	if log := readFile(t, f.machines[1].broker.log); strings.Contains(log, "stopping") {
		t.Errorf("a node has stopped: %s", log)
	}
	must(t, os.WriteFile(controller.file, []byte(good), 0o600))
	controller.addSetting("log.dirs=" + t.TempDir())
	f.run("cluster restart", 1, "node 3 cannot restart: .*as another node")
	must(t, os.WriteFile(controller.file, []byte(good), 0o600))
	f.run("cluster restart 7", 1, "has no node 7")
	f.run("cluster restart", 0, "Node 3 is back", "Restarted 3 nodes")
}

func TestSingleNodeRestartsWithItsNewSettings(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	f.run("config set slow.request.ms=900", 0, "A restart of node 1 applies slow.request.ms=900")
	f.run("cluster restart", 0, "Node 1 is back .* a new slow.request.ms")
	f.run("config check", 0, "slow.request.ms=900 +# the cluster")
	f.run("config get slow.request.ms --set slow.request.ms=7", 0, "^7\n$")
	f.run("cluster restart --needed", 0, "No node needs")
}

func TestConfigSetReadsUnitsAndTellsTheOutcome(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	f.machines[0].start()
	f.run("config set log.retention.ms=7d log.segment.bytes=64MiB log.retention.bytes=unlimited", 0,
		"log.retention.ms=604800000 is", "log.segment.bytes=67108864 is", "retention.bytes=-1 is")
	f.run("config set deleted.topic.retention.ms=2d", 0, "retention.ms=172800000")
	f.run("config set log.retention.ms=soon", 2, "a duration such as 7d")
	f.run("config unset log.retention.ms log.disk.budget", 0, "log.retention.ms is no longer set",
		"log.disk.budget is no longer set")
	f.run("config set default.replication.factor=2", 0, "factor=2 is stored, and applies once")
	f.grow(2, "--open")
	f.await("config get default.replication.factor", 0, "^2\n$")
}

func TestBucketTakesOneCommandAndOutlivesItsCluster(t *testing.T) {
	takeTurn(t)
	bucket := t.TempDir()
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	must(t, os.WriteFile(keys+".other", []byte(strings.Repeat("cd", 32)), 0o600))
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	f.run("topic create orders --partitions 1", 0)
	f.write("paid")
	f.grow(2, "")
	f.await("config set producer.id.expiration.check.interval.ms=9000", 0)
	f.await("backup setup file:"+bucket+"/absent", 1, "Nothing has changed.*Node 1, 2: .*mount it")
	// Each process finds its own directory there.
	f.run("backup setup file:/proc/self/cwd --dry-run", 1, "does not see what node")
	f.run("backup setup file:"+bucket+" --key-file "+keys, 0, "works from nodes 1,2",
		"Wrote the backup", "every 5m")
	f.run("backup setup file:"+bucket+" --key-file "+keys+".other", 1, "lacks a key of earlier")
	f.run("backup setup file:"+t.TempDir(), 1, "lacks the cluster's directory .*--new")
	f.grow(3, "")
	f.await("backup now", 0)
	f.machines[2].run("backup verify", 0)
	crash(t, f.machines...)

	drill := newMachine(t)
	drill.run("restore file:"+bucket, 1, "encrypted with the key .*--key-file")
	drill.run("restore file:"+bucket+" --no-bucket --key-file "+keys, 0, "has no bucket")
	if _, err := os.Stat(filepath.Join(drill.data, "bucket.json")); err == nil {
		t.Error("a node without a bucket has stored its keys")
	}

	m := newMachine(t)
	m.run("restore file:"+bucket+" --key-file "+keys, 0, "own backups go to file:")
	if info, err := os.Stat(m.data); err != nil || info.Mode()&0o007 != 0 {
		t.Errorf("other users can enter the restored directory, or: %v", err)
	}
	m.start()
	m.await("consume orders", 0, "^paid\n")
	m.run("config get producer.id.expiration.check.interval.ms", 0, "^9000\n$")
	m.run("config set log.retention.ms=1000000", 0)
	m.run("config get log.retention.ms", 0, "^1000000\n$")
	m.await("backup now", 0)
}

func TestOpenClusterHandsOutNoSecrets(t *testing.T) {
	takeTurn(t)
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	f := newFleet(t)
	f.machines[0].start()
	f.run("backup setup file:"+t.TempDir()+" --key-file "+keys, 1, "Secure it first")
}

func TestTieredTopicsKeepTheirBucket(t *testing.T) {
	takeTurn(t)
	old := t.TempDir()
	next := t.TempDir()
	f := newFleet(t)
	f.machines[0].start()
	f.run("backup setup --interval 0 file:"+old, 0)
	must(t, os.CopyFS(next, os.DirFS(old)))
	f.run("config unset remote.log.storage.url", 1,
		"config unset remote.log.storage.url remote.log.storage.system.enable")
	f.run("topic create orders remote.storage.enable=true", 0)
	f.run("config unset remote.log.storage.url remote.log.storage.system.enable", 1,
		"which tiered topics need")
	f.run("backup setup file:"+next, 1, "Topics are being tiered")
	f.run("topic set orders remote.log.copy.disable=true", 0)
	f.run("backup now", 0)
	f.run("backup setup file:"+next, 1, "may lack tiered records: it lacks")
	whole := t.TempDir()
	must(t, os.CopyFS(whole, os.DirFS(old)))
	dirs, err := filepath.Glob(old + "/[^.]*")
	must(t, err)
	object := filepath.Join(filepath.Base(dirs[0]), "segment")
	must(t, os.WriteFile(filepath.Join(old, object), []byte("records"), 0o600))
	must(t, os.WriteFile(filepath.Join(whole, object), []byte("rec"), 0o600))
	f.run("backup setup file:"+whole, 1, "segment has 3 bytes instead of 7")
	must(t, os.WriteFile(filepath.Join(whole, object), []byte("records"), 0o600))
	f.run("backup setup file:"+whole, 0, "Wrote the backup .* to file:"+whole)
}

func TestTieredTopicsDoNotReturnToTheBucketOfTheFile(t *testing.T) {
	takeTurn(t)
	f := newFleet(t, "remote.log.storage.url=file:"+t.TempDir(),
		"remote.log.storage.system.enable=true")
	f.machines[0].start()
	f.run("backup setup --new --interval 0 file:"+t.TempDir(), 0)
	f.run("topic create orders remote.storage.enable=true", 0)
	f.run("config unset remote.log.storage.url remote.log.storage.system.enable", 1,
		"which tiered topics need")
}

func TestJoinRefusesAMachineThatWouldKeepLess(t *testing.T) {
	takeTurn(t)
	f := newFleet(t, "log.retention.hours=-1")
	f.machines[0].start()
	join := "join --no-start " + f.invite("--open")
	for _, setting := range []string{
		"log.retention.ms=5000", "log.retention.bytes=1000000", "log.cleanup.policy=compact",
		"offsets.retention.minutes=60",
	} {
		newMachine(t, setting).run(join, 1, "would delete what the others keep")
	}
	newMachine(t, "log.retention.ms=-1", "offsets.retention.minutes=525600").run(join, 0)
}

func TestLongerRetentionInAFileReplacesTheOneCopiedAtTheJoin(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2, "log.retention.ms=20000")
	m := f.machines[1]
	file, err := os.OpenFile(m.file, os.O_APPEND|os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteString("\nlog.retention.hours=8760\n")
	must(t, errors.Join(err, file.Close()))
	f.run("config check", 0, "log.retention.ms=20000")
	if out := m.run("config check", 0); strings.Contains(out, "log.retention.ms=20000") {
		t.Errorf("the copy is still in force:\n%s", out)
	}
}
