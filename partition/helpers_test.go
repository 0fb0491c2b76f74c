package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.uber.org/goleak"

	"oncelog/config"
	"oncelog/internal/clock"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start is the current time in tests with a fixed clock.
var start = time.UnixMilli(1_800_000_000_000)

// node is a LogDir with its file system, settings and log output.
type node struct {
	*LogDir
	t     testing.TB
	fsys  vfs.FS
	topic *config.Topic
	logs  *testenv.LogBuffer
	now   time.Time
}

// searchSize returns the size of a long search: quick by default and full in an exhaustive run,
// where the race detector and -short reduce it to short.
func searchSize[T any](quick, short, full T) T {
	if testenv.Race || testing.Short() {
		full = short
	}
	return testenv.Size(quick, full)
}

// defaultConfig caches the default settings, because crash tests open thousands of directories.
var defaultConfig = sync.OnceValue(func() *config.Broker {
	b, _, err := config.Load(config.LoadOptions{})
	if err != nil {
		panic(err)
	}
	return b
})

func brokerConfig(t testing.TB, set ...string) *config.Broker {
	t.Helper()
	if len(set) == 0 {
		return defaultConfig()
	}
	b, _, err := config.Load(config.LoadOptions{Set: set})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func topicConfig(t testing.TB, overrides ...string) *config.Topic {
	t.Helper()
	m := map[string]string{}
	for i := 0; i < len(overrides); i += 2 {
		m[overrides[i]] = overrides[i+1]
	}
	return brokerConfig(t).Topic(m)
}

// open opens the log directory /data.
func open(t testing.TB, fsys vfs.FS, topic *config.Topic) *node {
	t.Helper()
	n, err := tryOpen(t, fsys, "/data", topic)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func tryOpen(t testing.TB, fsys vfs.FS, dir string, topic *config.Topic) (*node, error) {
	t.Helper()
	n := &node{t: t, fsys: fsys, topic: topic, logs: &testenv.LogBuffer{}, now: start}
	var err error
	n.LogDir, err = OpenLogDir(Options{
		FS:          fsys,
		Dir:         dir,
		NodeID:      1,
		RaftDir:     "raft",
		Config:      brokerConfig(t),
		TopicConfig: func(string) *config.Topic { return topic },
		Logger:      n.logs.Logger(slog.LevelDebug),
		BrokerEpoch: func() int64 { return 7 },
		Clock:       new(clock.Clock),
	}, n.now)
	if err == nil {
		t.Cleanup(n.Abandon)
	}
	return n, err
}

// lead creates t-0 if necessary and leads it in the next epoch.
func (n *node) lead() *Partition {
	n.t.Helper()
	p, err := n.Create("t", protocol.UUID{1}, 0, n.topic, n.now)
	if err != nil {
		n.t.Fatal(err)
	}
	mustLead(n.t, p, p.epochs.get().latest()+1)
	return p
}

func (n *node) close() {
	n.t.Helper()
	must(n.t, n.Close())
}

// spec describes a batch to build.
type spec struct {
	pid    int64 // 0: none
	epoch  int16
	seq    int32
	n      int
	txn    bool
	codec  protocol.Codec
	times  []int64 // record timestamps; the default is start
	keys   []string
	value  string
	append bool // LogAppendTime
}

func (s spec) build(t testing.TB) protocol.Batch {
	t.Helper()
	if s.n == 0 {
		s.n = max(1, len(s.times), len(s.keys))
	}
	if s.value == "" {
		s.value = "value"
	}
	b := protocol.BatchSpec{
		Codec: s.codec, BaseTimestamp: start.UnixMilli(), MaxTimestamp: -1, ProducerID: -1,
		ProducerEpoch: -1, BaseSequence: -1,
		Transactional: s.txn, LogAppendTime: s.append,
	}
	if s.pid != 0 {
		b.ProducerID = s.pid
		b.ProducerEpoch = s.epoch
		b.BaseSequence = s.seq
	}
	var records []protocol.Record
	for i := range s.n {
		r := protocol.Record{Key: []byte("key"), Value: []byte(s.value)}
		if i < len(s.times) {
			r.TimestampDelta = s.times[i] - b.BaseTimestamp
		}
		if i < len(s.keys) {
			r.Key = []byte(s.keys[i])
			if s.keys[i] == "" {
				r.Key = nil
			}
		}
		records = append(records, r)
	}
	batch, err := protocol.AppendBatch(nil, b, records)
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

func (s spec) request(t testing.TB) AppendRequest {
	return AppendRequest{Batch: s.build(t), Acks: -1, ExpectEpoch: -1, Now: start}
}

// produce appends as the server does: transactional batches are verified first.
func produce(t testing.TB, p *Partition, s spec) (Appended, error) {
	t.Helper()
	r := s.request(t)
	if s.txn {
		g, _, err := p.Verify(s.pid, s.epoch, s.seq, false, start)
		if err != nil {
			return Appended{}, err
		}
		r.Guard = g
	}
	return p.Append(r)
}

func mustProduce(t testing.TB, p *Partition, s spec) Appended {
	t.Helper()
	a, err := produce(t, p, s)
	if err != nil {
		t.Fatal(err)
	}
	must(t, p.AwaitHW(context.Background(), a.LastOffset+1))
	return a
}

func endTxn(t testing.TB, p *Partition, pid int64, epoch int16, commit bool) int64 {
	t.Helper()
	last, err := p.WriteMarker(MarkerRequest{
		ProducerID: pid, Epoch: epoch, Commit: commit, ExpectEpoch: -1, Now: start,
	})
	if err != nil {
		t.Fatal(err)
	}
	return last
}

// read fetches and splits the result into batches.
func read(t testing.TB, p *Partition, r ReadRequest) ([]protocol.Batch, ReadResult, error) {
	t.Helper()
	if r.MaxBytes == 0 {
		r.MaxBytes = math.MaxInt32
	}
	r.LastFetchedEpoch = -1
	res, err := p.Read(r)
	if err != nil {
		return nil, res, err
	}
	defer res.Slice.Release()
	var data bytes.Buffer
	if _, err := res.Slice.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	var batches []protocol.Batch
	for rest := data.Bytes(); len(rest) > 0; {
		b, next, err := protocol.SplitBatch(rest)
		if err != nil {
			break
		}
		batches = append(batches, b)
		rest = next
	}
	return batches, res, nil
}

func wantCode(t testing.TB, err error, want *kerr.Error) {
	t.Helper()
	if !isCode(err, want) {
		t.Fatalf("got %v, want %s", err, want.Message)
	}
}

func writeFile(fsys vfs.FS, name string, data []byte) error {
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err := f.Write(data); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return f.Close()
}

func readFile(t testing.TB, fsys vfs.FS, name string) []byte {
	t.Helper()
	data, err := vfs.ReadFile(fsys, name, math.MaxInt32)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func isCode(err error, want *kerr.Error) bool {
	known, ok := errors.AsType[*kerr.Error](err)
	return ok && known == want
}

func listDir(t *testing.T, fsys vfs.FS, dir string) []string {
	t.Helper()
	list, err := fsys.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, d := range list {
		all = append(all, d.Name())
	}
	return all
}

// leadAs creates and leads partition 0 of a topic with the given settings.
func (n *node) leadAs(topic string, cfg *config.Topic) *Partition {
	n.t.Helper()
	p, err := n.Create(topic, protocol.UUID{byte(len(topic)), topic[0]}, 0, cfg, n.now)
	if err != nil {
		n.t.Fatal(err)
	}
	mustLead(n.t, p, p.epochs.get().latest()+1)
	return p
}

func mustAppend(t *testing.T, p *Partition, s spec) Appended {
	t.Helper()
	a, err := produce(t, p, s)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func mustLead(t testing.TB, p *Partition, epoch int32) {
	t.Helper()
	must(t, p.Lead(epoch, []int32{1}, []int32{1}))
}

// smallSegments returns topic settings for segments of a few batches.
func smallSegments(t testing.TB, overrides ...string) *config.Topic {
	base := []string{
		"internal.segment.bytes", "700", "index.interval.bytes", "200", "retention.ms", "-1",
	}
	return topicConfig(t, append(base, overrides...)...)
}

func compactedTopic(t testing.TB, segmentBytes int, overrides ...string) *config.Topic {
	base := []string{
		"cleanup.policy", "compact", "internal.segment.bytes", fmt.Sprint(segmentBytes),
	}
	return topicConfig(t, append(base, overrides...)...)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantFile(t testing.TB, fsys vfs.FS, name, want string) {
	t.Helper()
	if got := string(readFile(t, fsys, name)); got != want {
		t.Errorf("%s contains %q, want %q", name, got, want)
	}
}

func overwrite(t *testing.T, fsys vfs.FS, name string, data []byte) {
	t.Helper()
	must(t, writeFile(fsys, name, data))
}

// faultSwitch is a fault injector that can be changed during a test.
type faultSwitch struct {
	mu    sync.Mutex
	fault func(vfs.Op) error
}

func (s *faultSwitch) inject(op vfs.Op) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fault == nil {
		return nil
	}
	return s.fault(op)
}

func (s *faultSwitch) set(fault func(vfs.Op) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

func diskFull(vfs.Op) error { return syscall.ENOSPC }
