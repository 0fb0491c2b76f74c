//go:build interop

package security

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/tests/brokertest"
)

// A site is a working directory in which an operator runs the binary as "broker".
type site struct {
	*testing.T
	dir   string
	env   []string
	ready string // the last ready line
	log   *bufio.Scanner
	stop  func()
}

func newSite(t *testing.T) *site {
	t.Parallel()
	s := &site{T: t, dir: t.TempDir(), stop: func() {}}
	s.check(os.Symlink(brokertest.Binary(t), filepath.Join(s.dir, "oncelog")))
	s.env = append(os.Environ(), "PATH="+s.dir+":"+os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0",
		"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0", "KAFKA_HTTP_LISTENER=127.0.0.1:0",
		"KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1", "KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS=1")
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) context() context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), 3*time.Minute)
	s.Cleanup(cancel)
	return ctx
}

func (s *site) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(s.context(), "sh", "-ec", script)
	cmd.Dir = s.dir
	cmd.Env = s.env
	cmd.WaitDelay = time.Second
	return cmd
}

// run requires that a script succeeds and that its output contains want.
func (s *site) run(script, want string) string {
	s.Helper()
	out, err := s.command(script).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		s.Fatalf("%s: %v, want %q in:\n%s", script, err, want, out)
	}
	return string(out)
}

// restart runs the broker without arguments.
func (s *site) restart() {
	s.Helper()
	s.stop()
	cmd := s.command("exec oncelog")
	stderr, err := cmd.StderrPipe()
	s.check(err)
	s.check(cmd.Start())
	s.stop = func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
	}
	s.log = bufio.NewScanner(stderr) // the pipe holds what is not read
	s.awaitReady()
}

func (s *site) awaitReady() {
	s.Helper()
	for log := ""; !strings.Contains(log, "msg=ready"); log += s.ready + "\n" {
		if !s.log.Scan() {
			s.Fatal(log)
		}
		s.ready = s.log.Text()
	}
}

func (s *site) apply(want string) {
	s.Helper()
	s.run("oncelog secure apply", want)
	s.awaitReady()
}

func (s *site) address(scheme string) string {
	s.Helper()
	m := regexp.MustCompile(scheme + `://([^\s,]+)`).FindStringSubmatch(s.ready)
	if m == nil {
		s.Fatalf("no %s in %s", scheme, s.ready)
	}
	return m[1]
}

func (s *site) tls() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.run("cat data/secure/ca.pem", "")))
	return &tls.Config{RootCAs: roots}
}

func TestSecureNewDirectory(t *testing.T) {
	s := newSite(t)
	printed := s.run("oncelog secure", "Secured.")
	password := strings.TrimSpace(s.run("cat data/secure/admin.password", ""))
	if strings.Contains(printed, password) {
		t.Error("the admin's password was printed")
	}
	s.run("oncelog user add alice; oncelog allow alice read,write orders; oncelog secure", "")
	s.restart()
	s.run("oncelog secure status", "Secured and running")
	s.run("oncelog health --set http.listener="+s.address("https"), "ready")
	s.run("oncelog health --set listeners=PLAINTEXT://"+s.address("SASL_SSL"), "ready")
	client := http.Client{Transport: &http.Transport{TLSClientConfig: s.tls()}}
	defer client.CloseIdleConnections()
	for user, want := range map[string]int{"": 401, "admin:" + password + "@": 200} {
		resp, err := client.Get("https://" + user + s.address("https") + "/metrics")
		s.check(err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("metrics: %s, want %d", resp.Status, want)
		}
	}

	const alice = " --command-config c/alice.properties --topic orders"
	const consume = "oncelog kafka-console-consumer --from-beginning --max-messages 1" + alice
	s.run("! oncelog kafka-broker-api-versions --bootstrap-server "+s.address("SASL_SSL"), "")
	s.run(`printf %s 'a "b\c;#=' | oncelog user passwd alice --password-stdin --out c`, "")
	s.run("echo hello | oncelog kafka-console-producer"+alice, "")
	s.run(consume+" --group alice-1", "hello")
	s.run("! "+consume+" --group other", "GroupAuthorization")
	s.run("! oncelog why alice read orders --group other", "may not read group:other")
	s.run("! oncelog user list --command-config c/alice.properties", "uthoriz")
	s.run("cp data/secure/broker.key old; oncelog secure renew; ! cmp old data/secure/broker.key",
		"")
	s.run("oncelog kafka-topics --list --command-config data/secure/admin.conf", "orders")
	s.run("oncelog revoke alice read orders; ! "+consume, "TopicAuthorization")
	s.run("oncelog user remove alice; ! "+consume, "SaslAuthentication")

	const list = "oncelog user list --command-config data/secure/admin.properties"
	s.run("oncelog user passwd admin; "+list, "")
	s.run("rm data/secure/admin.*; ! oncelog user list", "user passwd admin")
	s.run("oncelog user passwd admin", "secure apply")
	s.apply("Secured and running")
	s.run(list, "admin")
	s.stop()
	s.run("oncelog check data", "")
}

func TestCommandsInAnotherDirectoryDoNotClaimSuccess(t *testing.T) {
	s := newSite(t)
	s.run("mkdir stale; cd stale; oncelog secure; ! oncelog secure apply", "no broker runs on")
	s.restart()
	s.env = append(s.env, "KAFKA_LISTENERS=PLAINTEXT://"+s.address("PLAINTEXT"))
	s.run("mkdir new; cd new; ! oncelog secure; test ! -e data", "is in use")
	s.run("cd new; unset KAFKA_LISTENERS; ! oncelog secure --listen 127.0.0.1:0", "but one runs on")
	for _, command := range []string{"secure status", "user add alice", "deny alice all t"} {
		s.run("cd stale; ! oncelog "+command, "is in use")
	}
	s.run(`echo "log.dirs=$PWD/other" >file; ! oncelog secure file`, "is in use")
	s.run(`cd stale; oncelog user add alice --set "log.dirs=$PWD/data"`, "The password of alice")
}

func TestSecureWithOwnCertificate(t *testing.T) {
	s := newSite(t)
	s.run("oncelog secure --set log.dirs=other", "")
	s.run("oncelog secure --cert other/secure/broker.key --ca other/secure/ca.pem --host localhost",
		"")
	s.restart()
	s.run("oncelog user add bob --format java >bob; oncelog kafka-cluster list-endpoints -c bob",
		"localhost")
}

func TestSecureRemovesWhatWasStoredWhileOpen(t *testing.T) {
	s := newSite(t)
	s.env = append(s.env, "KAFKA_DELEGATION_TOKEN_SECRET_KEY=k")
	s.restart()
	const admin = " --command-config data/secure/admin.properties"
	alter := "oncelog kafka-configs --alter --bootstrap-server " + s.address("PLAINTEXT")
	s.run(alter+" --broker 1 --add-config log.retention.ms=99999999,"+
		"ssl.enabled.protocols=TLSv1.2,listener.name.http.sasl.enabled.mechanisms=PLAIN", "")
	for _, step := range []string{"--keep-open", "close --force"} {
		s.run(alter+" --user admin --add-config 'SCRAM-SHA-512=[password=x]'", "")
		s.run(alter+" --user early --add-config 'SCRAM-SHA-512=[password=x]'", "")
		s.run("oncelog secure "+step, "")
		s.apply("\nearly\n")
		kept := s.run("oncelog kafka-configs --describe --broker 1"+admin, "log.retention.ms")
		if strings.Contains(kept, ".enabled.") {
			t.Errorf("after %s: %s", step, kept)
		}
		s.run("oncelog kafka-delegation-tokens --describe"+admin, "tokens : 0")
		s.run("oncelog kafka-delegation-tokens --create --max-life-time-period -1"+admin, "")
	}
	s.restart()
	s.run("oncelog kafka-delegation-tokens --describe"+admin, "tokens : 1")
}

func TestSecureSettingsWorkWithKcat(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip(err)
	}
	s := newSite(t)
	s.run("oncelog secure", "")
	s.restart()
	s.run(`printf %s "a 'b\c;#=" >pw; oncelog user add al --password-stdin --out . <pw`, "")
	s.run("oncelog allow al read,write orders", "")
	s.run("echo hello | kcat -F al.conf -P -t orders -X transactional.id=al-1", "")
	s.run("kcat -F al.conf -X auto.offset.reset=earliest -c 1 -G al orders", "hello")
	s.run("oncelog user passwd al --password-stdin --format kcat <pw | sh", `topic "orders"`)
}

// A siteWriter commits numbered records, one per transaction, and tolerates no error.
type siteWriter struct {
	*site
	next    int           // owned by the running goroutine
	commits chan struct{} // unbuffered; skipped if nobody waits
	done    chan error    // capacity 1
	cancel  context.CancelFunc
}

func (w *siteWriter) start(options ...kgo.Opt) {
	c, err := kgo.NewClient(append(options, kgo.TransactionalID("billing-1"), kgo.ClientID("app"),
		kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	w.check(err)
	ctx := w.context()
	running, cancel := context.WithCancel(ctx)
	w.cancel = cancel
	go func() {
		for ; err == nil && running.Err() == nil; w.next++ {
			err = errors.Join(c.BeginTransaction(),
				c.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(w.next))).FirstErr(),
				c.EndTransaction(ctx, kgo.TryCommit))
			select {
			case w.commits <- struct{}{}:
			default:
			}
		}
		c.Close()
		w.done <- err
	}()
	w.progress()
}

func (w *siteWriter) progress() {
	w.Helper()
	for range 5 {
		select {
		case <-w.commits:
		case err := <-w.done:
			w.Fatal(err)
		}
	}
}

func (w *siteWriter) finish() {
	w.Helper()
	w.progress()
	w.cancel()
	w.check(<-w.done)
}

// An application writes during every step, and is redeployed once with a login.
func TestSecureUpgradeFailsNoClient(t *testing.T) {
	s := newSite(t)
	s.restart()
	open := s.address("PLAINTEXT")
	w := &siteWriter{site: s, commits: make(chan struct{}), done: make(chan error, 1)}
	w.start(kgo.SeedBrokers(open))

	s.run("oncelog secure --keep-open --listen "+s.address("http"), "secure apply")
	s.run("oncelog health --set listeners=PLAINTEXT://"+open, "ready")
	s.run("! oncelog secure apply", "address already in use")
	s.run("oncelog secure --listen 127.0.0.1:0; ! oncelog secure close", "is not applied")
	s.apply("STILL OPEN")
	w.progress()
	s.run("echo pw | oncelog user add billing --password-stdin; oncelog allow billing "+
		"read,write orders",
		"")
	s.run(`until oncelog secure status | grep '127.0.0.1.*"app"'; do :; done`, "")
	s.run("! oncelog secure close", `client "app"`)
	w.finish()

	login := []kgo.Opt{
		kgo.SeedBrokers(s.address("SASL_SSL")), kgo.DialTLSConfig(s.tls()),
		kgo.SASL(scram.Auth{User: "billing", Pass: "pw"}.AsSha512Mechanism()),
	}
	w.start(login...)
	s.run("oncelog secure close --force; ! oncelog secure status", "STILL OPEN")
	s.run("oncelog health --set http.listener="+s.address("http"), "ready")
	s.apply("Secured and running")
	w.finish()
	s.run("oncelog secure status; ! oncelog why ANONYMOUS read orders", "may not")
	if strings.Contains(s.ready, open) || !strings.Contains(s.ready, "locked=true") {
		t.Error(s.ready)
	}

	c, err := kgo.NewClient(append(login, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	s.check(err)
	defer c.Close()
	i := 0
	ctx := s.context()
	for i < w.next {
		fetches := c.PollFetches(ctx)
		s.check(fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Value) != fmt.Sprint(i) {
				t.Fatalf("record %d is %s", i, r.Value)
			}
			i++
		}
	}
}

// In a secured broker's directory, the profile in use decides who reads and writes. The commands
// for users and rights still act as the admin.
func TestProfileOfANewUser(t *testing.T) {
	s := newSite(t)
	s.run("oncelog secure", "Secured.")
	s.restart()
	s.env = append(s.env, "ONCELOG_PROFILE_DIR="+filepath.Join(s.dir, "profiles"))
	s.run("oncelog topic create orders && oncelog kafka-topics --list", "\norders\n")
	const client = "unset KAFKA_LISTENERS; "
	s.run(client+"oncelog user add alice | oncelog profile add alice -",
		"now use the profile alice")
	s.run(client+"oncelog topic list", "There are no topics.")
	s.run(client+"! oncelog why alice read orders --json", `"allowed": false`)
	s.run(client+"oncelog allow alice read orders", "takes precedence over the profile")
	s.run(client+"oncelog user list --json", `"allow alice read orders"`)
	s.run(client+"oncelog secure status --json", `"closed": true`)
	s.run(client+"oncelog topic describe orders", "has 1 partition")
	s.run(client+"! oncelog topic describe order", "did you mean orders?")
	s.run(client+"! oncelog topic delete orders", "TOPIC_AUTHORIZATION_FAILED")
	s.run(client+"! oncelog user list --profile alice", "Cluster authorization failed")
	s.run(client+"echo secret | oncelog user add bob --password-stdin && echo secret | "+
		"oncelog profile add bob --user bob --ca data/secure/ca.pem -b "+s.address("SASL_SSL")+
		" && cd / && oncelog topic list --profile bob", "There are no topics.")
	s.run("oncelog topic delete orders", "Deleted") // a node's settings are in the environment
}
