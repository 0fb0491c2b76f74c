package bucket

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const (
	timeout = time.Minute
	secret  = "secret-of-the-bucket"
)

var s3Server = os.Getenv("S3_SERVER")

func TestMain(m *testing.M) {
	os.Setenv("AWS_ACCESS_KEY_ID", "test")
	os.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	os.Exit(brokertest.Main(m.Run))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newBucket returns the URL of an empty bucket.
func newBucket(t testing.TB) string {
	dir := t.TempDir()
	addr := brokertest.FreeAddr(t)
	port := func(addr string) string {
		_, port, _ := net.SplitHostPort(addr)
		return port
	}
	var args []string
	switch s3Server {
	case "":
		return "file:" + strings.ReplaceAll(dir, "#", "%23")
	case "rclone":
		must(t, os.Mkdir(filepath.Join(dir, "logs"), 0o700))
		args = []string{
			"--config", os.DevNull, "serve", "s3", "--addr", addr,
			"--auth-key", "test," + secret, dir,
		}
	case "weed": // it creates a bucket at the first upload
		users := filepath.Join(dir, "s3.json")
		must(t, os.WriteFile(users, []byte(`{"identities":[{"name":"test","actions":["Admin"],
			"credentials":[{"accessKey":"test","secretKey":"`+secret+`"}]}]}`), 0o600))
		args = []string{
			"server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
			"-master.telemetry=false",
			"-s3", "-s3.config=" + users, "-s3.port=" + port(addr), "-s3.port.iceberg=0",
			"-volume.max=32", "-master.volumeSizeLimitMB=256", "-volume.preStopSeconds=0",
		}
		for _, name := range strings.Fields("master.port master.port.grpc volume.port " +
			"volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
			args = append(args, "-"+name+"="+port(brokertest.FreeAddr(t)))
		}
	}
	var output testenv.LogBuffer
	server := exec.Command(s3Server, args...)
	server.Stdout = &output
	server.Stderr = &output
	must(t, server.Start())
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	url := "s3://logs/prod?region=us-east-1&endpoint=http://" + addr
	testenv.Eventually(t, timeout, func() error {
		resp, err := http.Get("http://" + addr)
		if err == nil {
			resp.Body.Close()
		}
		for i := 0; i < 2 && err == nil; i++ { // SeaweedFS takes 20 s for its second one
			err = objstore.PutBytes(t.Context(), open(t, url), fmt.Sprint("a/", i), []byte("\n"))
		}
		if err != nil {
			return fmt.Errorf("%w\n%s", err, &output)
		}
		return nil
	})
	return url
}

func open(t testing.TB, url string) objstore.Store {
	u, err := objstore.ParseURL(url)
	must(t, err)
	s, err := bucket.Open(u)
	must(t, err)
	return s
}

// keys returns those of the bucket that end in suffix.
func keys(t testing.TB, url, suffix string) (all []string) {
	for key, err := range open(t, url).List(t.Context(), "") {
		must(t, err)
		if strings.HasSuffix(key, suffix) {
			all = append(all, key)
		}
	}
	return all
}

// backupsIn returns those of all histories.
func backupsIn(t testing.TB, url string) (all []bucket.Backup) {
	histories, err := bucket.ListAll(t.Context(), open(t, url))
	must(t, err)
	for _, l := range histories {
		all = append(all, l.Backups()...)
	}
	return all
}

// tieredPieces returns the keys of those in all histories.
func tieredPieces(t testing.TB, url string) []string {
	return slices.DeleteFunc(keys(t, url, bucket.ExtPiece),
		func(key string) bool { return strings.Contains(key, "/packs/") })
}

// A site is a cluster and its bucket.
type site struct {
	*brokertest.Cluster
	t   testing.TB
	url string
}

func tieringSettings(url string) []string {
	return []string{
		"remote.log.storage.url=" + url, "remote.log.storage.system.enable=true",
		"remote.log.manager.task.interval.ms=100", "log.retention.check.interval.ms=100",
		"log.initial.task.delay.ms=0", "log.segment.delete.delay.ms=0",
	}
}

// newSite does not start the nodes. url may be "".
func newSite(t testing.TB, nodes int, url string, more ...string) *site {
	// With short locks, a slow machine would deliver a share group's records twice.
	settings := slices.DeleteFunc(workload.GroupSettings(), func(s string) bool {
		return strings.HasPrefix(s, "group.share.") && !strings.Contains(s, "interval")
	})
	settings = append(settings, "group.initial.rebalance.delay.ms=0",
		fmt.Sprint("default.replication.factor=", nodes), "transaction.state.log.min.isr=1",
		"share.coordinator.state.topic.min.isr=1",
		"balancer.max.disk.percent=100") // The machine's own disk may be nearly full.
	for _, topic := range []string{
		"offsets.topic", "transaction.state.log", "share.coordinator.state.topic",
	} {
		settings = append(settings, topic+".num.partitions=3",
			fmt.Sprint(topic, ".replication.factor=", nodes))
	}
	if url != "" {
		settings = append(settings, tieringSettings(url)...)
	}
	return &site{brokertest.NewCluster(t, nodes, append(settings, more...)...), t, url}
}

func startSite(t testing.TB, nodes int, settings ...string) *site {
	s := newSite(t, nodes, newBucket(t), settings...)
	s.Start()
	return s
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	cl := workload.Brokers(s.Addrs()).NewClient(opts...)
	s.t.Cleanup(cl.Close)
	return cl
}

var takesSettings = regexp.MustCompile(
	`^(restore|repair|cluster recover|backup (list|verify|remove|prune))`)

// try is [brokertest.Command.Try] for this site.
func (s *site) try(line string, code int, patterns ...string) (string, error) {
	args := []string{"--bootstrap-server", strings.Join(s.Addrs(), ",")}
	if takesSettings.MatchString(line) {
		args = []string{"--config", s.Nodes[0].WriteConfig()}
	}
	return brokertest.Command{
		Line: line, Args: args, Dir: filepath.Dir(s.Nodes[0].Dir()), Timeout: timeout,
	}.Try(s.t, code, patterns...)
}

func (s *site) run(line string, code int, patterns ...string) string {
	s.t.Helper()
	out, err := s.try(line, code, patterns...)
	must(s.t, err)
	return out
}

// await repeats a command until it has the exit code and output.
func (s *site) await(line string, code int, patterns ...string) (out string) {
	s.t.Helper()
	testenv.Eventually(s.t, timeout, func() (err error) {
		out, err = s.try(line, code, patterns...)
		if err != nil {
			workload.Wait(s.t.Context(), 100*time.Millisecond) // each attempt is a process
		}
		return err
	})
	return out
}

func (s *site) status() (b report.BucketStatus) {
	out, _ := s.try("backup --json", 0) // a problem gives another exit code
	must(s.t, json.NewDecoder(strings.NewReader(out)).Decode(&b))
	return b
}

// history returns the name of the site's history, once it has one other than old.
func (s *site) history(old string) (name string) {
	testenv.WaitFor(s.t, timeout, "a new history", func() bool {
		name = s.status().History
		return name != "" && name != old
	})
	return name
}

// page returns what the first node serves over HTTP.
func (s *site) page(path string) string { return s.pageOf(s.Nodes[0], path) }

func (s *site) pageOf(n *brokertest.Node, path string) string {
	resp, err := http.Get(n.URL() + path)
	must(s.t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	must(s.t, err)
	return string(page)
}

// metric returns the first value of a metric on the first node.
func (s *site) metric(name string) float64 { return s.metricOf(s.Nodes[0], name) }

func (s *site) metricOf(n *brokertest.Node, name string) (value float64) {
	s.t.Helper()
	_, line, _ := strings.Cut(s.pageOf(n, "/metrics"), "\n"+name)
	_, line, _ = strings.Cut(line, " ")
	_, err := fmt.Sscan(line, &value)
	must(s.t, err)
	return value
}

func (s *site) awaitPositive(metric string) {
	s.t.Helper()
	testenv.Eventually(s.t, timeout, func() error {
		if s.metric(metric) <= 0 {
			return fmt.Errorf("%s is not positive", metric)
		}
		return nil
	})
}
