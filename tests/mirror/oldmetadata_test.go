package mirror

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

const olderText = "metadata is older than its logs"

// A splitMirror has its metadata on a disk of its own, of which there is an early copy.
type splitMirror struct {
	*site
	metadata string
}

func startSplitPair(t *testing.T) (*site, splitMirror) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	metadata := filepath.Join(t.TempDir(), "metadata")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "metadata.log.dir="+metadata)
	mirror.awaitCut(1)
	mirror.cluster.Nodes[0].Stop()
	must(t, os.CopyFS(metadata+".other", os.DirFS(metadata)))
	mirror.cluster.Nodes[0].Restart()
	return source, splitMirror{mirror, metadata}
}

// swapMetadata exchanges the metadata of the stopped node with its copy.
func (m splitMirror) swapMetadata() {
	must(m.t, os.Rename(m.metadata, m.metadata+".tmp"))
	must(m.t, os.Rename(m.metadata+".other", m.metadata))
	must(m.t, os.Rename(m.metadata+".tmp", m.metadata+".other"))
}

// refuseOldMetadata puts the early copy back, and expects the node not to start with it.
func (m splitMirror) refuseOldMetadata() {
	node := m.cluster.Nodes[0]
	node.Stop()
	m.swapMetadata()
	node.Launch()
	if log := node.WaitRefused(); !strings.Contains(log, olderText) {
		m.t.Fatal(log)
	}
}

func (m splitMirror) acceptOldMetadata() {
	m.refuseOldMetadata()
	consent := filepath.Join(m.dirs[0], "accept-old-copy")
	must(m.t, os.WriteFile(consent, nil, 0o600))
	m.cluster.Nodes[0].Restart()
	if _, err := os.Stat(consent); err == nil {
		m.t.Error("the consent would also cover a later copy")
	}
}

func (m splitMirror) awaitNewSetting(source *site) {
	source.run("topic set orders retention.ms=-1", 0)
	m.await("kafka-configs --describe --topic orders", 0, "retention.ms=-1")
	m.awaitCutAfter(time.Now())
}

func TestPromotionNamesMetadataThatHasGoneBack(t *testing.T) {
	source, mirror := startSplitPair(t)
	mirror.awaitNewSetting(source)
	source.killAll()
	mirror.acceptOldMetadata()
	const text = "metadata has gone back in time, so it has earlier ACLs"
	mirror.await("mirror promote --force", 1, "--keep-all.*--accept-loss")
	mirror.await("mirror promote --force --keep-all", 1, text)
	out := mirror.await("mirror promote --force --keep-all --accept-loss", 0, text)
	if strings.Contains(out, "The ACLs and settings are those of") {
		t.Error(out)
	}
}

func TestCutoverWithOldMetadataNeedsAComparison(t *testing.T) {
	source, mirror := startSplitPair(t)
	mirror.awaitNewSetting(source)
	mirror.acceptOldMetadata()
	mirror.await("mirror", 1, needsVerify)
	mirror.await("mirror promote --force --dry-run", 0) // There is a new sample.
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror promote --still 0s --timeout 1s", 1, needsVerify)
	mirror.run("mirror verify "+writeFile(t, "bootstrap.servers="+source.direct[0]), 0)
	mirror.await("mirror promote --still 0s", 0, "without loss")
}

func TestMetadataFromBeforeThePromotionChangesNothing(t *testing.T) {
	_, mirror := startSplitPair(t)
	mirror.await("mirror promote --still 0s", 0, "without loss")
	mirror.createTopics(1, "paid")
	mirror.commitToBoth("after the promotion")
	mirror.refuseOldMetadata()
	mirror.swapMetadata()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("consume paid", 0, "after the promotion")
}

func TestChangeAfterThePromotionIsMissedInOldMetadata(t *testing.T) {
	_, mirror := startSplitPair(t)
	mirror.await("mirror promote --still 0s", 0, "without loss")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	must(t, os.RemoveAll(mirror.metadata+".other"))
	must(t, os.CopyFS(mirror.metadata+".other", os.DirFS(mirror.metadata)))
	node.Restart()
	mirror.createTopics(1, "paid")
	mirror.commitToBoth("after the promotion")
	mirror.refuseOldMetadata()
}

// The newer disk has higher indexes, but of another history.
func TestNewerMetadataIsRefusedAfterTheOldOneWasAccepted(t *testing.T) {
	source, mirror := startSplitPair(t)
	for range 10 {
		mirror.cluster.Nodes[0].Stop()
		mirror.cluster.Nodes[0].Restart()
	}
	source.killAll()
	mirror.acceptOldMetadata()
	mirror.refuseOldMetadata()
}

func TestRepairIsNoConsentToOldMetadata(t *testing.T) {
	source, mirror := startSplitPair(t)
	mirror.awaitNewSetting(source)
	node := mirror.cluster.Nodes[0]
	node.Stop()
	must(t, os.RemoveAll(filepath.Join(mirror.metadata, "raft")))
	mirror.offline(0, "repair --keep-all", 0)
	mirror.swapMetadata()
	node.Launch()
	if log := node.WaitRefused(); !strings.Contains(log, olderText) {
		t.Fatal(log)
	}
	mirror.swapMetadata()
	node.Set("mirror.source.config=")
	node.Restart()
}

func TestRepairOfOldMetadataKeepsLaterTopics(t *testing.T) {
	_, mirror := startSplitPair(t)
	mirror.await("mirror promote --still 0s", 0, "without loss")
	mirror.createTopics(1, "paid")
	mirror.commitToBoth("after the promotion")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	mirror.swapMetadata()
	store := filepath.Join(mirror.metadata, "raft", "metadata.db")
	data, err := os.ReadFile(store)
	must(t, err)
	const vote = "LastVoteCand" // Its damage costs no entry.
	for i := range data {
		if bytes.HasPrefix(data[i:], []byte(vote)) {
			data[i+len(vote)] ^= 1
		}
	}
	must(t, os.WriteFile(store, data, 0o600))
	mirror.offline(0, "repair --keep-all", 0, "older than the mirror's logs")
	node.Set("mirror.source.config=")
	node.Restart()
	mirror.await("consume paid", 0, "after the promotion")
}

// After the recovery of another node, the entry that a broker remembers is gone from all logs.
func TestBrokerWithoutItsEntryComparesTheVersion(t *testing.T) {
	source, mirror := startSplitPair(t)
	mirror.awaitNewSetting(source)
	mirror.cluster.Nodes[0].Stop()
	file := filepath.Join(mirror.dirs[0], "mirror-serial")
	data, err := os.ReadFile(file)
	must(t, err)
	fields := strings.Fields(string(data))
	copy(fields[1:], []string{"1", "0"}) // No metadata is known to lack this entry.
	must(t, os.WriteFile(file, []byte(strings.Join(fields, " ")+"\n"), 0o600))
	mirror.swapMetadata()
	mirror.cluster.Nodes[0].Launch()
	if log := mirror.cluster.Nodes[0].WaitRefused(); !strings.Contains(log, olderText) {
		t.Fatal(log)
	}
}

func TestRecoveryWithOldMetadataNeedsConsent(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()), "default.replication.factor=3")
	mirror.awaitCut(1)
	metadata := filepath.Join(mirror.dirs[0], "raft")
	early := filepath.Join(t.TempDir(), "raft")
	node := mirror.cluster.Nodes[0]
	node.Stop()
	must(t, os.CopyFS(early, os.DirFS(metadata)))
	node.Restart()
	splitMirror{site: mirror}.awaitNewSetting(source)
	mirror.killAll()
	must(t, os.RemoveAll(metadata))
	must(t, os.Rename(early, metadata))
	mirror.offline(0, "cluster recover --yes --lost 2,3", 1, olderText)
	must(t, os.WriteFile(filepath.Join(mirror.dirs[0], "accept-old-copy"), nil, 0o600))
	mirror.offline(0, "cluster recover --yes --lost 2,3", 0)
	node.Restart()
	node.WaitLog("metadata has gone back in time")
}

func TestRunningBrokerStopsWhenARecoveryTakesItsMetadataBack(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 3, mirrorOf(t, source.clients()), "default.replication.factor=3")
	broker := mirror.cluster.Add("broker")
	broker.Set(mirrorOf(t, source.clients()))
	broker.Restart()
	mirror.awaitCut(1)
	lagging := mirror.cluster.Nodes[0]
	lagging.Stop()
	splitMirror{site: mirror}.awaitNewSetting(source)
	source.killAll()
	mirror.kill(1)
	mirror.kill(2)
	mirror.offline(0, "cluster recover --yes --lost 2,3", 0)
	lagging.Launch()
	if log := broker.WaitRefused(); !strings.Contains(log, olderText) {
		t.Fatal(log)
	}
}

// offline runs a command with the settings of a stopped node.
func (s *site) offline(node int, line string, code int, patterns ...string) {
	s.t.Helper()
	settings := filepath.Join(filepath.Dir(s.dirs[node]), "server.properties")
	_, err := brokertest.Command{
		Line: line, Args: []string{"--config", settings}, Dir: s.t.TempDir(), Timeout: timeout,
	}.Try(s.t, code, patterns...)
	must(s.t, err)
}
