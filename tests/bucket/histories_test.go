package bucket

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
)

// hasty makes backups expire at once.
var hasty = []string{"backup.interval.ms=100", "backup.retention.ms=300"}

// on returns the same topic on another site, or after a restart.
func (l *tieredLog) on(s *site) *tieredLog {
	other := &tieredLog{t: l.t, brokers: s.Addrs(), name: l.name}
	other.cl = other.client()
	other.admin = kadm.NewClient(other.cl)
	return other
}

// clone returns a site with a copy of the stopped site's directory.
func (s *site) clone(settings ...string) *site {
	twin := newSite(s.t, 1, s.url, settings...)
	must(s.t, os.CopyFS(twin.Nodes[0].Dir(), os.DirFS(s.Nodes[0].Dir())))
	return twin
}

// awaitCollection returns once the site has deleted an object that it has dropped just now.
func (s *site) awaitCollection() {
	before := tieredPieces(s.t, s.url)
	scratch := newTieredLog(s.t, s.Addrs()...)
	scratch.write(scratch.cl, "a")
	scratch.write(scratch.cl, "b")
	scratch.awaitOffset(latestTiered, 0)
	s.run("topic delete --yes "+scratch.name, 0)
	testenv.WaitFor(s.t, timeout, "a collection", func() bool {
		return !slices.ContainsFunc(tieredPieces(s.t, s.url),
			func(key string) bool { return !slices.Contains(before, key) })
	})
}

func TestCloneAndOriginalBothGoOn(t *testing.T) {
	s := startSite(t, 1, hasty...)
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	first := s.history("")
	s.Stop()
	twin := s.clone(hasty...)
	twin.Start()
	twin.run("backup now", 0)
	s.Start()
	second := s.history(first)
	s.await("backup", 0, "writes to the history "+second, "The history "+first+" has")

	twin.run("topic delete --yes "+l.name, 0)
	twin.awaitCollection()
	l.on(s).wantKeys("bdef")
	s.run("backup now", 0)
	s.run("backup verify", 1, "several histories of one cluster", "--history")
	s.run("backup verify --history "+second, 0, "intact: 1 topic")
	s.run("backup verify --history "+first, 0, "intact: 0 topics")

	s.run("topic delete --yes "+l.name, 0)
	testenv.WaitFor(t, timeout, "the deletion of the shared tier",
		func() bool { return len(tieredPieces(t, s.url)) == 0 })
}

// The clone writes first, so it keeps the history, and the original's backup expires there.
func TestOriginalThatLosesItsHistoryBacksUpAgain(t *testing.T) {
	s := startSite(t, 1)
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	s.run("backup now", 0)
	first := s.history("")
	firstBackup := s.status().LastPoint
	s.Stop()
	twin := s.clone(hasty...)
	twin.Start()
	twin.run("topic delete --yes orders", 0)
	twin.run("backup now", 0)
	twin.await("backup", 0, "Earlier backups had a retention of 7 days")
	s.Start()
	s.await("backup verify --history "+s.history(first), 0, "intact: 1 topic")
	s.run("backup verify --history "+first+" --at "+
		bucket.FormatTime(firstBackup), 0, "intact: 1 topic")
}

func TestRemovedHistoryKeepsWhatAnotherShares(t *testing.T) {
	old := startSite(t, 1)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("backup now", 0)
	name := old.history("")
	s := newSite(t, 1, old.url, hasty...)
	s.run("restore", 0, "stay tiered")
	old.Kill()
	s.run("backup remove photos", 1, `there is no history "photos"`)
	s.run("backup remove "+name, 1, "may still run: pass --force")
	s.run("backup remove --force "+name, 1, "pass --yes")
	s.run("backup remove --yes --force "+name, 0, "Another history may need 6 more")
	s.Start()
	l.on(s).wantKeys("bdef")
	s.run("backup now", 0)
	s.run("backup verify", 0, "intact: 1 topic")

	s.run("topic delete --yes "+l.name, 0)
	testenv.WaitFor(t, timeout, "the end of the removed history", func() bool {
		return !slices.ContainsFunc(keys(t, s.url, ""), regexp.MustCompile("^"+name).MatchString)
	})
}

func TestRemovalBeforeATimeKeepsTheLastBackup(t *testing.T) {
	s := startSite(t, 1, "backup.retention.ms=3600000")
	s.run("kafka-topics --create --topic orders", 0)
	for range 3 {
		s.run("produce orders <a", 0)
		s.run("backup now --full", 0)
	}
	s.run("backup remove --yes --before 0s "+s.history(""), 0, `Deleted [1-9]`)
	if left := backupsIn(t, s.url); len(left) != 1 {
		t.Errorf("%v are left", left)
	}
	s.run("backup verify", 0, "intact: 1 topic")
	s.run("backup prune", 0, "Deleted 0 objects")
	s.run("backup now", 0)
}

func TestEmptyNodeWithTheSameIDIsToldToRestore(t *testing.T) {
	settings := append([]string{"cluster.id=MkU3OEVBNTcwNTJENDM2Qg"}, hasty...)
	old := startSite(t, 1, settings...)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("backup now", 0)
	name := old.history("")
	old.Kill()
	empty := newSite(t, 1, old.url, settings...)
	empty.Start()
	empty.await("backup", 1, "oncelog restore --history "+name)
	empty.run("backup now --take-over", 0)
	empty.awaitCollection()
	s := newSite(t, 1, "")
	s.run("restore "+old.url, 1, "several histories of one cluster")
	s.run("restore --history "+name+" "+old.url, 0)
	s.Start()
	l.on(s).wantKeys("bdef")
}

func TestLastBackupNeverExpires(t *testing.T) {
	s := startSite(t, 1, "backup.retention.ms=100")
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	s.run("backup now", 0)
	s.run("topic delete --yes orders", 0)
	s.awaitCollection()
	s.run("backup verify", 0, "intact: 1 topic")
}

// A catalog's name has the time of a clock that is years ahead, and the pack has other records too.
func TestDeletedRecordsLeaveTheBucketWhateverTheClock(t *testing.T) {
	dir := t.TempDir()
	s := newSite(t, 1, "file:"+dir, "backup.retention.ms=2000")
	s.Start()
	for _, topic := range []string{"kept", "deleted"} {
		s.run("kafka-topics --create --topic "+topic, 0)
		s.run("produce "+topic+" --compression none <value-of-"+topic, 0)
	}
	s.run("backup now", 0)
	s.run("backup now", 0)
	s.Stop()
	first := filepath.Join(dir, backupsIn(t, s.url)[0].Key)
	data, err := os.ReadFile(first)
	future := regexp.MustCompile(`-20\d\d(\d{4}T)`).ReplaceAllString(first, "-2099$1")
	must(t, errors.Join(err, os.WriteFile(future, data, 0o600)))
	s.Nodes[0].Set(hasty...)
	s.Start()
	if holders(t, s.url, "value-of-deleted") == nil {
		t.Fatal("the bucket lacks the record")
	}
	s.run("topic delete --yes deleted", 0)
	testenv.Eventually(t, timeout, func() error {
		_, absent := os.Stat(future)
		if left := holders(t, s.url, "value-of-deleted"); left != nil || absent == nil {
			return fmt.Errorf("%v have the record, and the future catalog: %v", left, absent)
		}
		return nil
	})
	s.Stop()
	s.run("backup verify", 0, "intact: 1 topic")
}

// holders returns the objects that contain a text.
func holders(t *testing.T, url, text string) (all []string) {
	for _, key := range keys(t, url, "") {
		data, _ := objstore.ReadAll(t.Context(), open(t, url), key, 1<<30) // it may be gone
		if bytes.Contains(data, []byte(text)) {
			all = append(all, key)
		}
	}
	return all
}

func TestRepairFindsTheTierAndTheSettings(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	// No catalog follows the first, so only the tier's own objects tell of the topic.
	for _, interval := range []string{"100", "3600000"} {
		s := newSite(t, 1, "file:"+dir, "remote.log.manager.task.interval.ms="+interval)
		s.Start()
		old := s.history("")
		l := newTieredLog(t, s.Addrs()...)
		l.fill()
		if interval == "100" {
			s.run("backup now", 0)
		}
		s.Stop()
		must(t, os.RemoveAll(filepath.Join(s.Nodes[0].Dir(), "raft")))
		must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
		s.run("repair", 1, "no history of this cluster: mount it")
		must(t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)))
		s.run("repair", 0, l.name+": the bucket has tiered records of 1 partition")
		s.Start()
		l.on(s).wantKeys("bdef")
		if interval == "100" {
			s.run("kafka-configs --describe --topic "+l.name, 0, "segment.bytes=1048576")
		}
		s.run("backup now", 0)
		s.run("backup verify --history "+s.history(old), 0, "intact: 1 topic")
		s.Stop()
	}
}

func TestTiersAreRestoredWithoutABackup(t *testing.T) {
	old := startSite(t, 1)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.awaitCatalog(l.name)
	old.Kill()
	s := newSite(t, 1, "")
	s.run("restore "+old.url, 1, "restore --tiers")
	s.run("restore --tiers "+old.url, 0, "1 topic", "no records that were not tiered")
	s.Start()
	l.on(s).wantKeys("bde")
}

// awaitCatalog returns once the bucket knows a topic.
func (s *site) awaitCatalog(topic string) {
	probe := newSite(s.t, 1, "")
	probe.await("restore --tiers --dry-run --json "+s.url, 0, topic)
}

func TestRestoreNamesTheRecordsThatWereTieredSinceItsBackup(t *testing.T) {
	old := startSite(t, 1)
	l := newTieredLog(t, old.Addrs()...)
	old.run("backup now", 0)
	l.fill()
	newSite(t, 1, "").await("restore --dry-run "+old.url, 0, "Later records of "+l.name)
}

func TestBucketLearnsOfARemovedUserAtOnce(t *testing.T) {
	old := startSite(t, 1, "remote.log.manager.task.interval.ms=3600000")
	const configs = "kafka-configs --alter --entity-type users --entity-name mallory "
	old.run(configs+"--add-config SCRAM-SHA-512=[password=secret]", 0)
	old.run("backup now", 0)
	old.run(configs+"--delete-config SCRAM-SHA-512", 0)
	newSite(t, 1, "").await("restore --dry-run "+old.url, 0, "removed since: mallory")
}
