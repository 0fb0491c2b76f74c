package bucket

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
)

func (s *site) deleteObject(key string) { must(s.t, open(s.t, s.url).Delete(s.t.Context(), key)) }

func (s *site) backUpOften() {
	s.run("kafka-configs --alter --entity-type brokers --entity-default "+
		"--add-config backup.interval.ms=200", 0)
}

func TestMissingObjectsAreUploadedAgain(t *testing.T) {
	for _, kind := range []string{"/packs/", "/catalogs/", "/0/*.log", "/0/*.json.gz"} {
		t.Run(strings.Trim(kind, "/"), func(t *testing.T) {
			s := startSite(t, 1)
			s.Nodes[0].AllowErrors()
			l := newTieredLog(t, s.Addrs()...)
			must(t, l.alter("local.retention.bytes=-2"))
			for _, key := range "abc" {
				l.write(l.cl, string(key))
			}
			l.awaitOffset(latestTiered, 1)
			s.run("backup now", 0)
			part, suffix, _ := strings.Cut(kind, "*")
			doomed := slices.DeleteFunc(keys(t, s.url, suffix),
				func(key string) bool { return !strings.Contains(key, part) })
			if len(doomed) == 0 {
				t.Fatal("there is no such object")
			}
			for _, key := range doomed {
				s.deleteObject(key)
			}
			s.backUpOften()
			s.await("backup verify", 0, "intact: 1 topic")
			s.await("backup", 0)
		})
	}
}

func TestSampleFindsACorruptPack(t *testing.T) {
	s := startSite(t, 1)
	s.Nodes[0].AllowErrors()
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	s.run("backup now", 0)
	s.await("backup", 0, "A sample was last read back")
	key := keys(t, s.url, bucket.ExtPiece)[0]
	store := open(t, s.url)
	data, err := objstore.ReadAll(t.Context(), store, key, 1<<20)
	must(t, err)
	data[len(data)-2]++
	must(t, objstore.PutBytes(t.Context(), store, key, data))
	s.run("backup verify", 1)
	s.backUpOften()
	s.Nodes[0].WaitLog(key)
	s.await("backup verify", 0)
}

func TestPartialRestoreListsWhatIsLost(t *testing.T) {
	old := startSite(t, 1)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("kafka-topics --create --topic orders", 0)
	old.run("produce orders --transaction <a <b", 0)
	old.run("backup now", 0)
	old.Kill()
	snapshot, err := backupsIn(t, old.url)[0].Read(t.Context(), open(t, old.url))
	must(t, err)
	for _, log := range snapshot.Logs {
		pieces, err := snapshot.PiecesOf(t.Context(), open(t, old.url), log)
		must(t, err)
		// This piece has c, and the marker that aborts a. The transaction of b is open there.
		if at := slices.IndexFunc(pieces,
			func(p bucket.Piece) bool { return p.Base == 2 }); at > 0 {
			old.deleteObject(pieces[at].Key)
		}
	}
	s := newSite(t, 1, old.url)
	s.run("restore", 1, "an object is missing.*--partial")
	s.run("restore --partial --skip-offsets 1000000000", 0, "Lost: "+l.name+"-0 from offset 2 to 3",
		"Lost: 2 transactions in "+l.name+"-0 from offset 0 on")
	s.Start()
	l.on(s).wantKeys("def")
	s.run("produce orders <c", 0)
	s.await("consume orders --json", 0, `"offset":1,.*"b".*\n.*"offset":1000000003,.*"c"`)
	s.Stop()
	s.Start()
	s.await("consume orders", 0, "^a\nb\nc\n$")
}

func TestRestoredTopicKeepsTheOldDefaults(t *testing.T) {
	old := startSite(t, 1, "log.retention.ms=-1", "offsets.retention.minutes=525600")
	old.run("kafka-topics --create --topic orders", 0)
	old.run(`produce orders --json <{"value":"a","time":"2020-01-01T00:00:00Z"}`, 0)
	old.run("backup now", 0)
	s := newSite(t, 1, "")
	s.run("restore --dry-run --topic-set retention.ms=86400000 "+old.url, 0,
		"Retention will delete old records of orders")
	s.run("restore "+old.url, 0, "as settings: .*retention.ms=-1",
		"offsets.retention.minutes=525600")
	s.Start()
	s.run("kafka-configs --describe --topic orders", 0, "retention.ms=-1")
}

func TestOpenTransactionThatHoldsUpTheTierIsNamed(t *testing.T) {
	s := startSite(t, 1)
	l := newTieredLog(t, s.Addrs()...)
	l.write(l.begin("-open"), "a")
	l.write(l.cl, "b")
	s.await("backup", 0, "transaction "+l.name+"-open holds up the tier of "+l.name+"-0")
	if b := s.status(); b.WaitingBytes < recordBytes {
		t.Errorf("%d bytes wait", b.WaitingBytes)
	}
}

func TestEncryptedBucket(t *testing.T) {
	const setting = "remote.log.storage.key.file="
	first := strings.Repeat("1", 64) + "\n"
	second := strings.Repeat("2", 64) + "\n"
	file := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(file, []byte(first), 0o600))
	old := startSite(t, 1, setting+file)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("kafka-topics --create --topic orders", 0)
	old.run("produce orders --compression none <confidential", 0)
	old.run("backup now", 0)
	id := old.status().KeyID
	for _, key := range keys(t, old.url, "") {
		if objstore.KeyID(key) != id && !strings.HasPrefix(key, "a/") {
			t.Errorf("%s is not encrypted", key)
		}
	}
	if found := holders(t, old.url, "confidential"); found != nil {
		t.Errorf("%v have the record", found)
	}

	must(t, os.WriteFile(file+".new", []byte(second+first), 0o600))
	must(t, os.Rename(file+".new", file))
	testenv.WaitFor(t, timeout, "the rotation", func() bool { return old.status().KeyID != id })
	l.write(l.cl, "g")
	old.run("backup now", 0)

	old.Stop() // a node that has lost the setting uploads nothing
	old.Nodes[0].Set(setting)
	old.Start()
	old.Nodes[0].AllowErrors()
	old.run("backup now", 1, "encrypted with the key")
	s := newSite(t, 1, "")
	s.run("restore "+old.url, 1, "encrypted with the key", "remote.log.storage.key.file")
	s.run("restore "+old.url+" --set "+setting+file, 0)
	s.Start()
	l.on(s).wantKeys("bdefg")
}

func TestDamagedCatalogLeavesAWayOut(t *testing.T) {
	s := startSite(t, 1)
	s.Nodes[0].AllowErrors()
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	s.run("backup now", 0)
	l.write(l.cl, "g")
	l.awaitOffset(earliestLocal, 8)
	s.run("backup now", 0)
	s.Stop()
	backups := backupsIn(t, s.url)
	must(t, objstore.PutBytes(t.Context(), open(t, s.url), backups[1].Key, []byte("damaged")))
	restored := newSite(t, 1, "")
	restored.run("restore "+s.url, 1, "--at "+bucket.FormatTime(backups[0].Time))
	restored.run("restore --tiers "+s.url, 1, "--partial")
	restored.run("restore --tiers --partial --dry-run --json "+s.url, 0, `"passesBackup": ?true`)
	restored.run("restore --tiers --partial "+s.url, 0)
	restored.Start()
	l.on(restored).wantKeys("bdef")
	must(t, os.RemoveAll(filepath.Join(s.Nodes[0].Dir(), "raft")))
	s.run("repair", 0)
	s.Start()
	l.on(s).wantKeys("bdefg")
}

func TestNoBackupDependsOnACorruptCatalog(t *testing.T) {
	s := startSite(t, 1)
	s.Nodes[0].AllowErrors()
	s.run("kafka-topics --create --topic orders", 0)
	for _, backUp := range []func(){func() { s.run("backup now", 0) }, s.backUpOften} {
		s.run("produce orders <a", 0)
		s.run("backup now", 0)
		backups := backupsIn(t, s.url)
		key := backups[len(backups)-1].Key
		must(t, objstore.PutBytes(t.Context(), open(t, s.url), key, []byte("damaged")))
		backUp()
		s.await("backup verify", 0, "intact: 1 topic")
	}
}

func TestBackupsGoOnAfterTheKeyIsLost(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(file, []byte(strings.Repeat("1", 64)), 0o600))
	s := startSite(t, 1, "remote.log.storage.key.file="+file)
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	s.run("backup now", 0)
	old := s.history("")
	s.Stop()
	must(t, os.WriteFile(file, []byte(strings.Repeat("2", 64)), 0o600))
	s.Start()
	s.run("backup now", 1, "encrypted with the key.*if it is lost.*backup now --full")
	s.run("backup now --full", 0)
	s.run("backup verify --history "+s.history(old), 0, "intact: 1 topic")
}

// Node 2 directs, then node 1 until all that node 2 has written has expired, and then node 2 again.
// The test fails if a node logs an error.
func TestReturningDirectorFindsNoDamage(t *testing.T) {
	s := startSite(t, 3, "backup.interval.ms=200", "backup.retention.ms=1000")
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	for range 3 {
		s.Nodes[0].Stop()
		s.await("backup now", 0)
		s.await("backup", 0, "A sample was last read back")
		catalogs := keys(t, s.url, bucket.ExtDocument)
		s.Nodes[0].Restart()
		testenv.Eventually(t, timeout, func() error {
			s.await("produce orders <a", 0)
			for _, key := range keys(t, s.url, bucket.ExtDocument) {
				if slices.Contains(catalogs, key) {
					return fmt.Errorf("%s has not expired", key)
				}
			}
			return nil
		})
	}
}
