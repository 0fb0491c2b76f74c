package bucket

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// startInDirectory returns a site whose bucket is a directory that a test can take away.
func startInDirectory(t *testing.T, nodes int, settings ...string) (s *site, dir string) {
	dir = filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s = newSite(t, nodes, "file:"+dir, settings...)
	s.Start()
	for _, n := range s.Nodes {
		n.AllowErrors()
	}
	return s, dir
}

// join adds a member to a group, which is at an offset unless that is negative. The member never
// commits, and starts with the oldest record.
func (l *tieredLog) join(group string, offset int64) *kgo.Client {
	if offset >= 0 {
		var at kadm.Offsets
		at.AddOffset(l.name, 0, offset, -1)
		testenv.Eventually(l.t, timeout, func() error {
			return l.admin.CommitAllOffsets(l.t.Context(), group, at)
		})
	}
	return l.client(kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics(l.name),
		kgo.DisableAutoCommit())
}

func wantNoBlame(t *testing.T, out string) {
	t.Helper()
	for _, word := range []string{
		"skip", "groups move", "trim", "stuck", "auto.commit", "no lag", "election", "Disk error",
	} {
		if strings.Contains(out, word) {
			t.Errorf("%q is in:\n%s", word, out)
		}
	}
}

// wantBucketBlamed checks all that explain, consume and the console say about the first record.
func (s *site) wantBucketBlamed(t *testing.T, l *tieredLog, code, cause string) {
	l.join("old", 1)
	l.join("new", -1)
	finding := `"code": "` + code + `"`
	for _, group := range []string{"old", "new"} {
		wantNoBlame(t, s.await("explain group --json --patience 1s "+group, 1,
			`"verdict": "standstill",\s+"summary": .*Stable.*\s+"findings": \[\s+\{\s+`+finding,
			cause))
	}
	wantNoBlame(t, s.run("explain topic --json "+l.name, 0, finding, cause))

	page := s.page("/ui/topics/view?from=earliest&name=" + l.name)
	if !strings.Contains(page, "only in the bucket") || !strings.Contains(page, cause) {
		t.Errorf("the console does not name the bucket:\n%s", page)
	}

	ctx, stop := context.WithCancel(t.Context())
	var out testenv.LogBuffer
	consume := exec.CommandContext(ctx, brokertest.Binary(t), "consume", l.name,
		"--bootstrap-server", s.Addrs()[0])
	consume.Stderr = &out
	must(t, consume.Start())
	defer consume.Wait()
	defer stop()
	testenv.WaitFor(t, timeout, "a note of consume", func() bool {
		return strings.Contains(out.String(), "\n")
	})
	note := out.String()
	if !strings.Contains(note, "only in the bucket") || !strings.Contains(note, cause) {
		t.Errorf("consume does not name the bucket:\n%s", note)
	}
	wantNoBlame(t, note)
}

func TestReadersBlameABucketThatIsAway(t *testing.T) {
	s, dir := startInDirectory(t, 1)
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	must(t, os.Rename(dir, dir+".away"))
	s.await("backup", 1, "cannot copy segments")
	s.wantBucketBlamed(t, l, "bucket-down", "mount it")
	page := s.page("/ui/topics/view?from=2020-01-01T00:00&name=" + l.name)
	if !strings.Contains(page, "only in the bucket") {
		t.Errorf("a search by time does not name the bucket:\n%s", page)
	}

	l.join("stuck", 7) // It never polls, so it fetches only once.
	s.await("explain group stuck --patience 1s", 1, `1\. A member .* stuck on a record`,
		"Note: The bucket cannot be used")

	must(t, os.Rename(dir+".away", dir))
	s.await("explain topic "+l.name, 0, "is healthy", "tiered records")
}

func TestReadersBlameADamagedObject(t *testing.T) {
	for cause, damage := range map[string]func(name string) error{
		"missing": os.Remove,
		"corrupt": func(name string) error { return os.Truncate(name, recordBytes/2) },
	} {
		t.Run(cause[:1], func(t *testing.T) { // The directory's name must not have the cause.
			s, dir := startInDirectory(t, 1)
			l := newTieredLog(t, s.Addrs()...)
			l.fill()
			for _, key := range tieredPieces(t, s.url) {
				must(t, damage(filepath.Join(dir, key)))
			}
			s.wantBucketBlamed(t, l, "bucket-damaged", cause)
		})
	}
}

func TestOutageIsOneProblem(t *testing.T) {
	s, dir := startInDirectory(t, 3, "backup.interval.ms=200")
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	s.await("backup now", 0)
	wantOne := func(nodes string) {
		t.Helper()
		l.write(l.cl, "g")
		s.run("backup now", 1)
		problem := nodes + " cannot use the bucket"
		out := s.await("backup", 1, problem+`: .*mount it\. Meanwhile no backup is written`)
		if strings.Count(out, "Problem: ") != 1 {
			t.Errorf("backup prints:\n%s", out)
		}
		for name, out := range map[string]string{
			"doctor": s.run("doctor --json", 1), "the overview": s.page("/ui/"),
			"the page of backups": s.page("/ui/backups"),
		} {
			if strings.Count(out, "mount it") != 1 || !strings.Contains(out, problem[1:]) {
				t.Errorf("%s shows:\n%s", name, out)
			}
		}
		if problems := s.status().Problems; len(problems) < 2 {
			t.Errorf("the JSON has only %v", problems)
		}
	}
	must(t, os.Rename(dir, dir+".away"))
	wantOne("nodes 1, 2 and 3")

	must(t, os.Rename(dir+".away", dir))
	s.await("backup", 0)
	l.assign(3)
	s.await("kafka-topics --describe --topic "+l.name, 0, `Leader: 3\s+Replicas: 3\s`)
	n := s.Node(3)
	n.Stop()
	n.Set(fmt.Sprintf("remote.log.storage.url=file:%s.unmounted", dir))
	n.Restart()
	n.AllowErrors()
	wantOne("node 3")
}
