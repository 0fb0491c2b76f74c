package bucket

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/workload"
)

var (
	points = flag.Int("points", 2, "how many points TestPoints restores of each cluster")
	kills  = flag.Int("kills", 3, "how often TestKilled kills a node")
)

// startChain tiers one of the chain's topics. The slowness stretches its pauses and its segments.
func startChain(s *site, slowness int) *workload.Chain {
	for i, topic := range workload.ChainTopics() {
		s.run(fmt.Sprintf("kafka-topics --create --topic %s --partitions %d "+
			"--config segment.ms=%d --config local.retention.ms=1 "+
			"--config remote.storage.enable=%t", topic, workload.ChainPartitions,
			300*slowness, i == 0), 0)
	}
	c := workload.StartChain(s.t.Context(), workload.ChainOptions{
		Brokers: s.Addrs(), Seed: rand.Uint64(), Writers: 4, Mixed: true, Timeout: timeout,
		Log:    s.t.Logf,
		Pause:  func() time.Duration { return time.Duration(slowness) * 20 * time.Millisecond },
		Client: func(string, bool) []kgo.Opt { return nil },
	})
	s.t.Cleanup(c.Close)
	return c
}

func awaitChain(t *testing.T, c *workload.Chain) {
	t.Helper()
	now := time.Now()
	testenv.Eventually(t, timeout, func() error { return c.Stalled(now) })
}

// checkPoint restores a point on a node without a bucket, and lets the copiers finish there. What
// was acknowledged before since must be in it.
func checkPoint(t *testing.T, c *workload.Chain, url string, point, since time.Time) {
	s := newSite(t, 1, "")
	name := bucket.FormatTime(point)
	s.run("restore "+url+" --at "+name, 0, "Restored "+name+" .*: 4 topics, 2 groups")
	s.Start()
	fork := c.Fork(t.Context(), s.Addrs())
	defer fork.Close()
	testenv.Eventually(t, timeout, func() error {
		return fork.Check(t.Context(), workload.Loss{From: since, To: time.Now()})
	})
}

func TestPoints(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			s := startSite(t, nodes)
			c := startChain(s, 1)
			var taken [][2]time.Time
			for range *points {
				awaitChain(t, c)
				var b report.BucketStatus
				since := time.Now()
				must(t, json.Unmarshal([]byte(s.run("backup now --json", 0)), &b))
				taken = append(taken, [2]time.Time{b.LastPoint, since})
			}
			c.Drain()
			c.Close()
			s.Kill()
			for i, p := range taken {
				t.Run(fmt.Sprint(i), func(t *testing.T) { checkPoint(t, c, s.url, p[0], p[1]) })
			}
		})
	}
}

// The node uploads and collects all the time.
func TestKilled(t *testing.T) {
	s := startSite(t, 1, "backup.interval.ms=20", "backup.retention.ms=100")
	c := startChain(s, 1)
	for range *kills {
		s.Start()
		awaitChain(t, c)
		s.run("backup now", 0)
		workload.Wait(t.Context(), rand.N(300*time.Millisecond))
		s.Kill()
		for _, b := range backupsIn(t, s.url) {
			s.run("backup verify --at "+bucket.FormatTime(b.Time), 0, "is intact")
		}
	}
	s.Start()
	awaitChain(t, c)
	c.Drain()
	c.Close()
	s.run("backup now", 0)
	s.Kill()
	latest, err := bucket.Selection{}.Find(t.Context(), open(t, s.url))
	must(t, err)
	checkPoint(t, c, s.url, latest.Time, time.Now())

	s.Start()
	s.run("topic delete --yes "+strings.Join(workload.ChainTopics(), " "), 0)
	testenv.Eventually(t, timeout, func() error {
		if left := tieredPieces(t, s.url); len(left) > 0 {
			return fmt.Errorf("%d pieces are left, such as %s", len(left), left[0])
		}
		return nil
	})
}

func TestRestoredNodeHasEverythingAndGrows(t *testing.T) {
	acls := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	old := startSite(t, 1, acls...)
	old.run("backup list", 0, "has no backup")
	old.run("kafka-acls --add --allow-principal User:ann --operation Read --topic orders", 0)
	old.run("kafka-topics --create --topic orders --config max.message.bytes=12345", 0)
	old.run("produce orders --transaction <a <b", 0)
	old.run("kafka-consumer-groups --group g --topic orders --reset-offsets --to-offset 1 "+
		"--execute", 0)
	old.run("kafka-configs --alter --entity-type users --entity-name ann "+
		"--add-config SCRAM-SHA-256=[password=correct-horse]", 0)
	open := old.client(kgo.TransactionalID("open"), kgo.DefaultProduceTopic("orders"))
	must(t, open.BeginTransaction())
	must(t, open.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	old.run("backup now", 0, "Wrote the backup")
	old.run("backup list", 0, `BACKUP.*\n20\S+ +\S+ +1 +1 `)
	old.run("restore", 1, "is in use")
	old.Kill()

	s := newSite(t, 1, old.url, acls...)
	s.run("restore --at 2020-01-01T00:00Z", 1, "there is no backup by")
	s.run("restore --dry-run", 0, "It would restore")
	if _, err := os.Stat(s.Nodes[0].Dir()); err == nil {
		t.Error("the directory was created too early")
	}
	s.run("restore", 0, "1 topic, 1 group, 1 user", "Aborted 1 open transaction")
	s.Start()
	s.run("produce orders --transaction <c", 0)
	s.await("consume orders", 0, "^a\nb\nc\n$")
	s.run("kafka-configs --describe --topic orders", 0, "max.message.bytes=12345")
	s.run("kafka-configs --describe --entity-type users", 0, "ann.*SCRAM-SHA-256")
	s.run("kafka-acls --list --topic orders", 0, "User:ann.*READ.*ALLOW")
	s.await("kafka-consumer-groups --group g --describe", 0, `orders +0 +1 `)
	s.run("backup now", 0)
	s.run("backup verify", 0, "intact")
	s.run("restore --dry-run", 1, "several clusters")

	s.Add("broker")
	s.Start()
	s.await("kafka-topics --create --if-not-exists --topic more --replication-factor 2", 0)
	s.run("backup now", 0)
}

func TestAgeOfTheLastPointIsShown(t *testing.T) {
	s := startSite(t, 1)
	began := time.Now()
	s.run("backup now", 0)
	const sentence = `The last backup is from .*, \d.* ago`
	s.run("backup", 0, sentence)
	s.run("doctor", 0, sentence)
	if page := s.page("/ui/"); !regexp.MustCompile(sentence).MatchString(page) {
		t.Errorf("the console lacks the age:\n%s", page)
	}
	age := s.metric("oncelog_backup_age_seconds")
	if age <= 0 || age > time.Since(began).Seconds()+0.001 {
		t.Errorf("the age is %v after %v", age, time.Since(began))
	}
}

func TestPointUploadsOnlyWhatIsNew(t *testing.T) {
	const uploaded = "oncelog_bucket_uploaded_bytes_total"
	s := startSite(t, 1)
	l := newTieredLog(t, s.Addrs()...)
	l.write(l.cl, "a")
	s.run("backup now", 0)
	first := s.metric(uploaded)
	s.run("produce "+l.name+" <b", 0)
	s.run("backup now", 0)
	if second := s.metric(uploaded) - first; first < recordBytes || second > recordBytes/10 {
		t.Errorf("the points have uploaded %v and %v bytes", first, second)
	}
}

func TestStuckCommitBeginsNoCut(t *testing.T) {
	s := startSite(t, 3)
	s.run("kafka-topics --create --topic orders --config min.insync.replicas=3", 0)
	cl := s.client(kgo.TransactionalID("stuck"), kgo.DefaultProduceTopic("orders"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr())
	s.await("backup now", 0)
	s.Node(3).Stop()
	s.await("kafka-topics --describe --topic orders", 0, `Isr: \d,\d\s`)
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	if out := s.run("backup now", 1, "a commit does not finish"); strings.Contains(out,
		"could not be paused") {
		t.Errorf("commits were held: %s", out)
	}
	s.Node(3).Restart()
	s.await("backup now", 0)
}

func TestDamagedBackupIsFoundAndReplaced(t *testing.T) {
	s := startSite(t, 1)
	s.run("kafka-topics --create --topic orders", 0)
	s.run("produce orders <a", 0)
	s.run("backup now", 0)
	s.Nodes[0].AllowErrors()
	key := keys(t, s.url, bucket.ExtPiece)[0]
	must(t, objstore.PutBytes(t.Context(), open(t, s.url), key, make([]byte, 500)))
	s.run("backup verify", 1, "orders-0: .*"+key+" is corrupt", "backup now --full")
	restored := newSite(t, 1, "")
	restored.run("restore "+s.url, 1, key)
	restored.Nodes[0].Launch()
	if log := restored.Nodes[0].WaitRefused(); !strings.Contains(log, "was interrupted") {
		t.Error(log)
	}
	s.run("backup now --full", 0)
	restored.run("restore "+s.url, 0)
	restored.Start()
	restored.await("consume orders", 0, "^a\n$")
}

// The leaders still have the manifests of the old bucket in memory.
func TestPointAfterAFailedTakeOverIsWhole(t *testing.T) {
	dir := t.TempDir()
	s := newSite(t, 3, "file:"+dir)
	s.Start()
	s.run("kafka-topics --create --topic orders --replica-assignment 1", 0)
	s.run("kafka-topics --create --topic other --replica-assignment 3", 0)
	s.run("kafka-topics --create --topic emptied --replica-assignment 1", 0)
	s.run("produce orders <a", 0)
	s.run("produce emptied <a", 0)
	s.await("backup now", 0)
	s.run("topic trim emptied --all --yes", 0)
	s.run("backup now", 0)
	s.Node(3).Stop()
	must(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)))
	began := time.Now()
	s.run("backup now --take-over", 1, "other-0: it has no leader")
	if waited := time.Since(began); waited < 5*time.Second {
		t.Errorf("it has waited only %v for a leader", waited)
	}
	s.Node(3).Restart()
	s.await("backup now", 0)
	s.run("backup verify", 0, "intact: 3 topics")
}

func TestTakeOverNeedsTheTier(t *testing.T) {
	dir := t.TempDir()
	s := newSite(t, 1, "file:"+dir)
	s.Start()
	s.Nodes[0].AllowErrors()
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	must(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)))
	s.run("backup now --take-over", 1,
		l.name+"-0: its leader has the offsets below 7 only in .*topic trim")
	s.run("backup list", 0, "has no backup")
	l.trim(7)
	s.await("backup now --take-over", 0)
	s.run("backup verify", 0, "intact: 1 topic")
}

// A repair begins a new log for the metadata.
func TestBackupGoesOnAfterARepair(t *testing.T) {
	s := startSite(t, 1)
	s.run("kafka-topics --create --topic orders", 0)
	for range 3 {
		s.run("produce orders <a", 0)
		s.run("backup now", 0)
	}
	s.Stop()
	n := s.Nodes[0]
	db, err := os.OpenFile(filepath.Join(n.Dir(), "raft", "metadata.db"), os.O_WRONLY, 0)
	must(t, err)
	_, err = db.Write(make([]byte, 16<<10))
	must(t, errors.Join(err, db.Close()))
	s.run("repair", 0)
	s.Start()
	s.run("produce orders <b", 0)
	s.run("backup now --take-over", 0)
	restored := newSite(t, 1, "")
	restored.run("restore "+s.url, 0)
	restored.Start()
	restored.await("consume orders", 0, "^a\na\na\nb\n$")
}

func TestBackupAndTierGoOnAfterARecovery(t *testing.T) {
	s := startSite(t, 3, "min.insync.replicas=1")
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	s.run("backup now", 0)
	s.Kill()
	s.Nodes = s.Nodes[:1]
	s.run("cluster recover --yes", 0, "only voter")
	s.Start()
	l.write(l.cl, "g")
	l.awaitOffset(earliestLocal, l.offset(-1)-1)
	l.wantKeys("bdefg")
	s.run("backup now --take-over", 0)
	restored := newSite(t, 1, "")
	restored.run("restore "+s.url, 0)
	restored.Start()
	l.brokers = restored.Addrs()
	l.wantKeys("bdefg")
}

func TestNothingIsWrittenToAnEmptyMountPoint(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 1, "file:"+dir, "remote.log.manager.task.interval.ms=3600000")
	s.Start()
	s.run("kafka-topics --create --topic orders", 0)
	s.run("backup now", 0)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	s.run("produce orders <a", 0)
	s.run("backup now", 1, "mount it")
	must(t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)))
	s.await("backup now", 0)
	s.run("backup verify", 0, "intact")
}

func TestBucketThatCannotBeUsed(t *testing.T) {
	url := newBucket(t)
	cause := "refuses the key"
	if s3Server == "" {
		url = filepath.Join(url, "unmounted")
		cause = "create or mount it"
	}
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret+"-wrong")
	s := newSite(t, 1, url)
	s.Start()
	s.run("kafka-topics --create --topic orders --config remote.storage.enable=true "+
		"--config segment.ms=1 --config local.retention.ms=1", 0)
	for range 3 {
		s.run("produce orders --transaction <a", 0)
	}
	shown := s.await("backup", 1, cause) + s.run("backup now", 1, cause) +
		s.run("backup list", 1, cause) + s.run("doctor", 1, cause) +
		s.run("kafka-configs --describe --all --entity-type brokers --entity-name 1", 0)
	s.run("consume orders", 0, "^a\na\na\n$")
	if strings.Contains(shown+s.page("/metrics")+s.page("/ui/")+s.Nodes[0].Logs(), secret) {
		t.Error("the secret is shown")
	}
}

func TestPointOfALaterFormatChangesNothing(t *testing.T) {
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	fmt.Fprint(w, `{"format":2,"content":{}}`)
	must(t, w.Close())
	s := newSite(t, 1, "file:"+t.TempDir())
	store := open(t, s.url)
	const key = "later/catalogs/0000000000000001-20270108T090000.000Z-full.0.0-a.json.gz"
	must(t, objstore.MakeDir(store, "later"))
	must(t, objstore.PutBytes(t.Context(), store, key, data.Bytes()))
	s.run("restore", 1, "format 2, which this release cannot read")
	if _, err := os.Stat(s.Nodes[0].Dir()); err == nil {
		t.Error("the directory was created")
	}
}
