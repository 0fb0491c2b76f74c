package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/raftstore"
	"oncelog/internal/testenv"
)

func mustOpen(t testing.TB, o Options) *Controller {
	t.Helper()
	o.NodeID = 1
	o.Config = testConfig(t)
	o.Logger = discard
	c, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func mustClose(t testing.TB, c *Controller) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

func mustRegister(t testing.TB, c *Controller, incarnation byte) int64 {
	t.Helper()
	epoch, err := c.Register(t.Context(), Registration{
		BrokerID: 1, ClusterID: "c", Incarnation: [16]byte{15: incarnation},
	})
	if err != nil {
		t.Fatal(err)
	}
	return epoch
}

func createRequest(names ...string) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 1000
	for _, name := range names {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = name
		t.NumPartitions = 1
		t.ReplicationFactor = 1
		req.Topics = append(req.Topics, t)
	}
	return req
}

func createCodes(c *Controller, ctx context.Context, names ...string) (codes []int16) {
	for _, t := range c.CreateTopics(ctx, createRequest(names...)).Topics {
		codes = append(codes, t.ErrorCode)
	}
	return codes
}

// A node becomes leader and writes without waiting for a timer, at the first start and at a
// restart.
func TestSingleVoterLeadsImmediately(t *testing.T) {
	dir := t.TempDir()
	for incarnation := range 2 {
		start := time.Now()
		c := mustOpen(t, Options{Dir: dir})
		opened := time.Since(start)
		mustRegister(t, c, byte(incarnation+1))
		t.Logf("open %v, registered %v", opened, time.Since(start))
		if d := time.Since(start); d > 2*time.Second {
			t.Errorf("took %v", d)
		}
		if im := c.Image(); im.ControllerID != 1 {
			t.Errorf("controller is %d", im.ControllerID)
		}
		mustClose(t, c)
	}
}

// A restart preserves the image and does not reuse producer ids.
func TestRestartPreservesImage(t *testing.T) {
	dir := t.TempDir()
	c := mustOpen(t, Options{Dir: dir})
	epoch := mustRegister(t, c, 1)
	if codes := createCodes(c, t.Context(), "a", "b.c"); fmt.Sprint(codes) != "[0 0]" {
		t.Fatal(codes)
	}
	first, n, err := c.AllocateProducerIDs(t.Context(), 1, epoch)
	if err != nil || first != 0 || n != 1000 {
		t.Fatal(first, n, err)
	}
	before := describe(c.Image())
	mustClose(t, c)

	started := time.Now()
	c = mustOpen(t, Options{Dir: dir})
	if got := describe(c.Image()); got != before {
		t.Fatalf("before:\n%safter:\n%s", before, got)
	}
	again := mustRegister(t, c, 2)
	if again <= epoch {
		t.Errorf("broker epoch %d after %d", again, epoch)
	}
	if p := c.Image().Topic("a").Partitions[0]; p.LeaderEpoch != restartEpochs {
		t.Errorf("leader epoch %d after a restart", p.LeaderEpoch)
	}
	_, _, err = c.AllocateProducerIDs(t.Context(), 1, epoch)
	if !errors.Is(err, kerr.StaleBrokerEpoch) {
		t.Errorf("allocation with a stale broker epoch: %v", err)
	}
	first, _, err = c.AllocateProducerIDs(t.Context(), 1, again)
	if err != nil || first < started.UnixMicro()/16 || first > time.Now().UnixMicro()/16 {
		t.Errorf("producer ids from %d: %v", first, err)
	}
	next, _, err := c.AllocateProducerIDs(t.Context(), 1, again)
	if err != nil || next != first+1000 {
		t.Errorf("producer ids from %d follow %d: %v", next, first, err)
	}
	mustClose(t, c)
	_, err = Open(Options{
		NodeID: 1, ClusterID: "other", Dir: dir, Config: testConfig(t), Logger: discard,
	})
	if err == nil || !strings.Contains(err.Error(), "cluster c") {
		t.Errorf("opened for another cluster: %v", err)
	}
}

// A restart yields the same image after the entries that a snapshot covers are deleted.
func TestSnapshotReplacesLog(t *testing.T) {
	dir := t.TempDir()
	c := mustOpen(t, Options{Dir: dir})
	mustRegister(t, c, 1)
	for i := range 3 {
		createCodes(c, t.Context(), fmt.Sprint("before", i))
	}
	if err := c.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	s := c.stores.Stable.(*raftstore.Store)
	last, _ := s.LastIndex()
	if err := s.DeleteRange(1, last); err != nil {
		t.Fatal(err)
	}
	createCodes(c, t.Context(), "after")
	before := describe(c.Image())
	mustClose(t, c)
	c = mustOpen(t, Options{Dir: dir})
	if got := describe(c.Image()); got != before {
		t.Errorf("before:\n%safter:\n%s", before, got)
	}
	mustClose(t, c)
}

// An entry that was decided in an earlier term affects neither the image nor later decisions.
func TestStaleTermIsIgnored(t *testing.T) {
	c := mustOpen(t, Options{Dir: t.TempDir()})
	defer mustClose(t, c)
	mustRegister(t, c, 1)
	before := describe(c.Image())
	f := c.raft.Apply(encodeEntry(c.raft.CurrentTerm()-1, []record{
		topicRecord{"stale", [16]byte{1}, nil},
	}), 0)
	if err := f.Error(); err != nil {
		t.Fatal(err)
	}
	if f.Response() != errStaleTerm {
		t.Errorf("response is %v", f.Response())
	}
	if got := describe(c.Image()); got != before {
		t.Errorf("stale entry changed the image:\n%s", got)
	}
	if codes := createCodes(c, t.Context(), "stale"); fmt.Sprint(codes) != "[0]" {
		t.Error(codes)
	}
}

// After an entry fails to replay, further changes and the next Open fail. The last valid image is
// still served.
func TestReplayFailureStopsChanges(t *testing.T) {
	dir := t.TempDir()
	c := mustOpen(t, Options{Dir: dir})
	mustRegister(t, c, 1)
	before := describe(c.Image())
	twice := []record{topicRecord{"a", [16]byte{1}, nil}, topicRecord{"a", [16]byte{2}, nil}}
	err := c.propose(t.Context(), func(*decider) []record { return twice })
	if !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("bad records: %v", err)
	}
	if code := createCodes(c, t.Context(), "b")[0]; code != kerr.KafkaStorageError.Code {
		t.Errorf("next decision: %d", code)
	}
	if got := describe(c.Image()); got != before {
		t.Errorf("image before:\n%safter:\n%s", before, got)
	}
	mustClose(t, c)
	c, err = Open(Options{NodeID: 1, Dir: dir, Config: testConfig(t), Logger: discard})
	if !errors.Is(err, errCorrupt) {
		t.Errorf("opened: %v", err)
		mustClose(t, c)
	}
}

// faultyLog fails to store entries while full is set.
type faultyLog struct {
	raft.LogStore
	full atomic.Bool
}

func (f *faultyLog) StoreLogs(logs []*raft.Log) error {
	if f.full.Load() {
		return syscall.ENOSPC
	}
	return f.LogStore.StoreLogs(logs)
}

func (f *faultyLog) StoreLog(l *raft.Log) error { return f.StoreLogs([]*raft.Log{l}) }

// While the log cannot be written, changes fail with a retriable error and reads continue. The node
// regains leadership once writes succeed.
func TestFullDisk(t *testing.T) {
	var log faultyLog
	c := mustOpen(t, Options{
		Dir: t.TempDir(), Stores: func(dir string, l *slog.Logger) (Stores, error) {
			s, err := openStores(dir, l)
			log.LogStore = s.Log
			s.Log = &log
			return s, err
		},
	})
	defer mustClose(t, c)
	mustRegister(t, c, 1)
	log.full.Store(true)
	for i := range 3 {
		code := createCodes(c, t.Context(), "a")[0]
		if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
			t.Fatalf("try %d: %v", i, err)
		}
	}
	if c.Image().Topic("a") != nil {
		t.Error("topic exists although the write failed")
	}
	log.full.Store(false)
	for kerr.IsRetriable(kerr.ErrorForCode(createCodes(c, t.Context(), "a")[0])) {
		if t.Context().Err() != nil {
			t.Fatal("leadership was not regained")
		}
	}
	if c.Image().Topic("a") == nil {
		t.Error("topic is missing")
	}
}

// Among concurrent requests to create the same topic, exactly one succeeds.
func TestConcurrentRequestsAreSerialized(t *testing.T) {
	registry := prometheus.NewRegistry()
	c := mustOpen(t, Options{Dir: t.TempDir(), Registerer: registry})
	mustRegister(t, c, 1)
	var won [5]atomic.Int32
	var callers sync.WaitGroup
	for i := range 50 {
		callers.Go(func() {
			switch code := createCodes(c, t.Context(), fmt.Sprint("t", i%5))[0]; code {
			case 0:
				won[i%5].Add(1)
			case kerr.TopicAlreadyExists.Code:
			default:
				t.Errorf("code %d", code)
			}
		})
	}
	callers.Wait()
	for i := range won {
		if won[i].Load() != 1 {
			t.Errorf("t%d was created %d times", i, won[i].Load())
		}
	}
	if _, err := registry.Gather(); err != nil {
		t.Error(err)
	}
	mustClose(t, c)
	if got, err := registry.Gather(); err != nil || len(got) > 0 {
		t.Errorf("metrics after Close: %v, %v", got, err)
	}
}

// All topics of one request appear in the same image.
func TestOneRequestIsOneImage(t *testing.T) {
	c := mustOpen(t, Options{Dir: t.TempDir()})
	defer mustClose(t, c)
	mustRegister(t, c, 1)
	names := make([]string, testenv.Size(200, 5000))
	for i := range names {
		names[i] = fmt.Sprintf("topic-%d.x", i)
	}
	before := c.Image()
	changed := c.Changed()
	start := time.Now()
	for _, code := range createCodes(c, t.Context(), names...) {
		if code != 0 {
			t.Fatal(code)
		}
	}
	t.Logf("%d topics in %v", len(names), time.Since(start))
	select {
	case <-changed:
	default:
		t.Error("Changed was not closed")
	}
	im := c.Image()
	if from := im.history.newer.from; im.NumTopics() != len(names) || from != before.Index {
		t.Errorf("%d topics, last change from %d, image was %d", im.NumTopics(), from, before.Index)
	}
	delta, ok := im.Since(before)
	if !ok || len(delta.Topics) != len(names) {
		t.Errorf("delta has %d topics, known %v", len(delta.Topics), ok)
	}
	// Log the cost of adding one topic, which should not depend on the size of the image.
	start = time.Now()
	for i := range 20 {
		createCodes(c, t.Context(), fmt.Sprint("one-more-", i))
	}
	t.Logf("one more: %v", time.Since(start)/20)
}

// Since reports failure instead of a partial delta for an image that is too old.
func TestSinceHasBoundedHistory(t *testing.T) {
	im := mustReplay(t, emptyImage(), clusterRecord{"c"})
	images := []*Image{im}
	for i := range 2 * recentChanges {
		id := [16]byte{byte(i), byte(i >> 8)}
		im = mustReplay(t, im, topicRecord{fmt.Sprint("t", i), id, nil})
		images = append(images, im)
		first := max(0, i+1-recentChanges)
		delta, ok := im.Since(images[first])
		if !ok || len(delta.Topics) != i+1-first || delta.Topics[0] != fmt.Sprint("t", first) {
			t.Fatalf("after %d: %v %v", i, delta, ok)
		}
	}
	old := images[0]
	if delta, ok := im.Since(old); ok {
		t.Errorf("Since succeeded for an expired image: %v", delta)
	}
	if delta, ok := im.Since(im); !ok || delta.Topics != nil || delta.Configs != nil {
		t.Errorf("since itself: %v %v", delta, ok)
	}
}

// Requests that are canceled, have a zero timeout or follow Close fail without blocking.
func TestCanceledRequestsFail(t *testing.T) {
	c := mustOpen(t, Options{Dir: t.TempDir()})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c2 := &Controller{proposals: make(chan *proposal)} // has no receiver
	if err := c2.propose(ctx, func(*decider) []record { return nil }); err != kerr.RequestTimedOut {
		t.Error(err)
	}
	req := createRequest("a")
	req.TimeoutMillis = 0
	code := c.CreateTopics(t.Context(), req).Topics[0].ErrorCode
	if code != kerr.RequestTimedOut.Code {
		t.Error(code)
	}
	mustClose(t, c)
	if code := createCodes(c, t.Context(), "a")[0]; code != kerr.NotController.Code {
		t.Error(code)
	}
}

// A panic in a decision fails that request but not the next.
func TestPanicFailsOneRequest(t *testing.T) {
	c := mustOpen(t, Options{Dir: t.TempDir()})
	defer mustClose(t, c)
	mustRegister(t, c, 1)
	err := c.propose(t.Context(), func(*decider) []record { panic("bug") })
	if err != kerr.UnknownServerError {
		t.Error(err)
	}
	if codes := createCodes(c, t.Context(), "a"); codes[0] != 0 {
		t.Error(codes)
	}
}

// An undecodable entry is not skipped: the state machine keeps its image and rejects later entries.
func TestCorruptEntryStopsStateMachine(t *testing.T) {
	b := newImagePublisher()
	f := &fsm{publisher: b}
	entry := encodeEntry(1, []record{clusterRecord{"c"}})
	if r := f.Apply(&raft.Log{Index: 1, Term: 1, Data: entry}); r != nil {
		t.Fatal(r)
	}
	entries := [][]byte{{99}, encodeEntry(1, []record{topicRecord{"a", [16]byte{1}, nil}})}
	for i, data := range entries {
		err, ok := f.Apply(&raft.Log{Index: uint64(2 + i), Term: 1, Data: data}).(error)
		if !ok || !errors.Is(err, errCorrupt) {
			t.Errorf("entry %d: %v", i, err)
		}
	}
	if im := b.image.Load(); im.Index != 1 || im.NumTopics() != 0 {
		t.Errorf("image\n%s", describe(im))
	}
	if _, err := f.Snapshot(); !errors.Is(err, errCorrupt) {
		t.Errorf("Snapshot: %v", err)
	}
	if err := f.Restore(io.NopCloser(strings.NewReader("\x63"))); !errors.Is(err, errCorrupt) {
		t.Errorf("corrupt snapshot: %v", err)
	}
}

// A permanent failure of the store is passed to Options.Failed.
func TestStoreFailureIsReported(t *testing.T) {
	failed := make(chan error, 1)
	c := mustOpen(t, Options{Dir: t.TempDir(), Failed: func(err error) { failed <- err }})
	defer mustClose(t, c)
	mustRegister(t, c, 1)
	// bbolt rejects the empty key, so the next transaction fails.
	noError(t, c.stores.Stable.Set(nil, []byte("x")))
	if code := createCodes(c, t.Context(), "a")[0]; code == 0 {
		t.Error("topic was created after the store failed")
	}
	if err := <-failed; err == nil || err != c.stores.Err() {
		t.Errorf("Failed received %v", err)
	}
}
