package server

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A slowDisk blocks the fsyncs of segments whose path contains text.
type slowDisk struct {
	text     string
	started  chan struct{}
	release  chan error
	disabled atomic.Bool // fsyncs pass through
}

func newSlowDisk(text string) *slowDisk {
	return &slowDisk{text: text, started: make(chan struct{}), release: make(chan error)}
}

func (d *slowDisk) inject(op vfs.Op) error {
	if d.disabled.Load() || op.Kind != vfs.OpSync || !strings.Contains(op.Name, d.text) ||
		!strings.HasSuffix(op.Name, ".log") {
		return nil
	}
	d.started <- struct{}{}
	return <-d.release
}

// With flush.messages=1, acks=1 and acks=-1 wait for an fsync, and concurrent appends share the
// next one. acks=0 and other topics do not wait.
func TestAcksWaitForTheDisk(t *testing.T) {
	disk := newSlowDisk("/safe-0/")
	s := startServerWith(t, Options{
		Config: testConfig(t, t.TempDir()), FS: vfs.Inject(vfs.OS, disk.inject),
	})
	defer disk.disabled.Store(true)
	clients := []*client{dial(t, s), dial(t, s), dial(t, s)}
	other := dial(t, s)
	other.createTopic("safe", 1, "flush.messages=1")
	other.createTopic("fast", 1)
	reqs := []*kmsg.ProduceRequest{
		produceRequest(9, "safe", 0, 1, batch(t, 1, 10)),
		produceRequest(9, "safe", 0, -1, batch(t, 1, 10)),
		produceRequest(9, "safe", 0, 1, batch(t, 1, 10)),
	}
	end := func(want int64) func() bool {
		return func() bool { return s.replicas.Get("safe", 0).Offsets().End == want }
	}
	var ids []int32
	for i, req := range reqs {
		ids = append(ids, clients[i].send(req))
		if i == 0 {
			<-disk.started
		}
		waitFor(t, "the append", end(int64(i+1)))
	}
	other.send(produceRequest(9, "safe", 0, 0, batch(t, 1, 10)))
	waitFor(t, "the last append", end(4))
	other.produce("fast", 0, batch(t, 1, 10))
	if hw := s.replicas.Get("safe", 0).Offsets().HW; hw != 0 {
		t.Errorf("high watermark %d before the fsync", hw)
	}
	disk.release <- nil
	equal(t, "response", formatProduce(clients[0].receive(reqs[0], ids[0]).(*kmsg.ProduceResponse)),
		"safe-0 0@0")
	<-disk.started
	if hw := s.replicas.Get("safe", 0).Offsets().HW; hw != 1 {
		t.Errorf("high watermark %d between the fsyncs", hw)
	}
	disk.release <- nil
	for i, want := range []string{1: "safe-0 0@1", 2: "safe-0 0@2"} {
		if i == 0 {
			continue
		}
		got := formatProduce(clients[i].receive(reqs[i], ids[i]).(*kmsg.ProduceResponse))
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// Once a client is known to pipeline, an fsync no longer delays its next append.
func TestPipelinedAppendsShareFsyncs(t *testing.T) {
	disk := newSlowDisk("/safe-0/")
	accepted := make(chan net.Conn, 1)
	listen := func(_ context.Context, network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return recordingListener{l, accepted}, err
	}
	s := startServerWith(t, Options{
		Listen: listen, Config: testConfig(t, t.TempDir()), FS: vfs.Inject(vfs.OS, disk.inject),
	})
	defer disk.disabled.Store(true)
	c := dial(t, s)
	c.createTopic("safe", 1, "flush.messages=1")
	req := produceRequest(9, "safe", 0, -1, batch(t, 1, 10))
	enableInlineSync(c)
	ids := []int32{c.send(req)}
	<-disk.started
	ids = append(ids, c.send(req))
	socket, err := (<-accepted).(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the second request to arrive", func() bool {
		unread := 0
		socket.Control(func(fd uintptr) {
			unread, _, _ = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
		})
		return unread > 0 || s.replicas.Get("safe", 0).Offsets().End == 2
	})
	disk.release <- nil
	<-disk.started
	for range 3 {
		ids = append(ids, c.send(req))
	}
	waitFor(t, "the appends", func() bool { return s.replicas.Get("safe", 0).Offsets().End == 5 })
	disk.release <- nil
	<-disk.started
	disk.release <- nil
	for i, id := range ids {
		got := formatProduce(c.receive(req, id).(*kmsg.ProduceResponse))
		if want := fmt.Sprint("safe-0 0@", i); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// Both an inline fsync and a background fsync report their failure to the producer.
func TestFailedFsyncIsReported(t *testing.T) {
	for _, acks := range []int16{1, -1} {
		for _, inline := range []bool{false, true} {
			disk := newSlowDisk("/safe-0/")
			s := startServerWith(t, Options{
				Config: testConfig(t, t.TempDir()), FS: vfs.Inject(vfs.OS, disk.inject),
			})
			c := dial(t, s)
			c.createTopic("safe", 1, "flush.messages=1")
			req := produceRequest(9, "safe", 0, acks, batch(t, 1, 10))
			if inline {
				enableInlineSync(c)
			}
			id := c.send(req)
			<-disk.started
			disk.release <- syscall.EIO
			got := formatProduce(c.receive(req, id).(*kmsg.ProduceResponse))
			if !strings.HasPrefix(got, "safe-0 KAFKA_STORAGE_ERROR@") {
				t.Error(acks, inline, got)
			}
			if got := formatProduce(do(c, req)); got != "safe-0 KAFKA_STORAGE_ERROR@-1" {
				t.Error(acks, inline, got)
			}
			disk.disabled.Store(true)
		}
	}
}

// With log.flush.interval.messages=1, a coordinator responds only after its record is durable.
func TestCoordinatorsWaitForTheDisk(t *testing.T) {
	disk := newSlowDisk("/__transaction_state-")
	s := startServerWith(t, Options{
		Config: testConfig(t, t.TempDir(), "log.flush.interval.messages=1"),
		FS:     vfs.Inject(vfs.OS, disk.inject),
	})
	defer disk.disabled.Store(true)
	c := dial(t, s)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version = 4
	find.CoordinatorType = 1
	find.CoordinatorKeys = []string{"id"}
	waitFor(t, "the coordinator", func() bool {
		do(c, find) // creates the topic
		return s.coordinators.Loaded(transactionsTopic, protocol.CoordinatorPartition("id", 2))
	})
	init := kmsg.NewPtrInitProducerIDRequest()
	init.Version = 4
	init.TransactionTimeoutMillis = 60000
	init.TransactionalID = kmsg.StringPtr("id")
	sent := c.send(init)
	<-disk.started
	shard := protocol.CoordinatorPartition("id", 2)
	if o := s.replicas.Get(transactionsTopic, shard).Offsets(); o.HW != 0 || o.End == 0 {
		t.Errorf("%+v before the fsync", o)
	}
	disk.release <- nil
	if r := c.receive(init, sent).(*kmsg.InitProducerIDResponse); r.ErrorCode != 0 {
		t.Errorf("error %d", r.ErrorCode)
	}
}

// enableInlineSync sends enough durable appends for the broker to run fsyncs on the reader.
func enableInlineSync(c *client) {
	c.createTopic("warmup", 1, "flush.messages=1")
	for range 32 {
		c.produce("warmup", 0, batch(c.t, 1, 10))
	}
}

// recordingListener passes the broker's side of each connection to the test.
type recordingListener struct {
	net.Listener
	accepted chan<- net.Conn
}

func (l recordingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.accepted <- c
	}
	return c, err
}
