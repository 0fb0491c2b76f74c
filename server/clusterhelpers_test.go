package server

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/server/internal/adminapi"
)

// A testCluster is a cluster without files or sockets, for a synctest bubble. Node i has the
// address 127.0.0.i, and its disks outlive its process.
type testCluster struct {
	t        *testing.T
	settings []string
	nodes    map[int32]*testNode
	secrets  [][]byte     // see Options.SharedSecrets
	latency  atomic.Int64 // nanoseconds that each write of a dialer takes

	mu        sync.Mutex
	listeners map[string]*testenv.Listener // by address
	conns     map[net.Conn][2]int32        // the nodes at both ends; 0 is a client
	dialed    map[net.Conn]string
	isolated  map[int32]bool
	stalled   map[int32]bool       // nodes that cannot reach client listeners
	watches   map[int32][]net.Conn // by the node that is watched
	// route, if not nil, returns the address at which a node's dial arrives, or "" to drop it.
	route func(from int32, address string) string
}

type testNode struct {
	*Server  // nil while the node is down
	id       int32
	settings []string // in addition to the cluster's
	fs       *vfs.Mem
	inject   func(vfs.Op) error // if not nil, fails operations on fs
	stores   cluster.Stores
	log      testenv.LogBuffer
	// restart replaces the settings in the next launch. Options.Restart sets it.
	restart atomic.Pointer[config.Broker]
}

// newCluster prepares the nodes 1 to n. It stops them at the end of the test.
func newCluster(t *testing.T, n int32, settings ...string) *testCluster {
	if testenv.Race {
		// The timers of a bubble share one context of the race detector, which crashes if two
		// processors use it at once.
		procs := runtime.GOMAXPROCS(1)
		t.Cleanup(func() { runtime.GOMAXPROCS(procs) })
	}
	c := &testCluster{
		t: t, nodes: map[int32]*testNode{}, listeners: map[string]*testenv.Listener{},
		conns: map[net.Conn][2]int32{}, isolated: map[int32]bool{},
		watches: map[int32][]net.Conn{}, stalled: map[int32]bool{},
		dialed: map[net.Conn]string{},
	}
	var voters []string
	for id := int32(1); id <= n; id++ {
		voters = append(voters, fmt.Sprintf("%d@127.0.0.%[1]d:9093", id))
		c.nodes[id] = &testNode{id: id}
		c.wipe(id)
	}
	c.settings = append([]string{
		"controller.listener.names=CONTROLLER", "process.roles=broker,controller",
		"controller.quorum.voters=" + strings.Join(voters, ","),
	}, settings...)
	t.Cleanup(func() {
		for id, node := range c.nodes {
			c.kill(id)
			if t.Failed() {
				t.Logf("node %d:\n%s", id, &node.log)
			}
		}
	})
	return c
}

// startCluster returns a cluster of three running nodes.
func startCluster(t *testing.T, settings ...string) *testCluster {
	c := newCluster(t, 3, settings...)
	c.start(1, 2, 3)
	return c
}

// wipe gives a node that is down empty disks.
func (c *testCluster) wipe(id int32) {
	c.nodes[id].fs = vfs.NewMem()
	c.nodes[id].stores, _ = memraft.New()("", nil)
}

// start starts nodes together, and waits until they serve.
func (c *testCluster) start(ids ...int32) {
	c.t.Helper()
	var results []<-chan error
	for _, id := range ids {
		results = append(results, c.launch(id))
	}
	for i, result := range results {
		if err := <-result; err != nil {
			c.t.Errorf("node %d: %v", ids[i], err)
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *testCluster) config(id int32) *config.Broker {
	settings := append([]string{
		fmt.Sprint("node.id=", id),
		fmt.Sprintf("listeners=PLAINTEXT://127.0.0.%d:9092,CONTROLLER://127.0.0.%[1]d:9093", id),
	}, c.settings...)
	return testConfig(c.t, "/data", append(settings, c.nodes[id].settings...)...)
}

// launch begins to start a node, and returns the result of a start that may take a minute.
func (c *testCluster) launch(id int32) <-chan error {
	n := c.nodes[id]
	result := make(chan error, 1)
	var disk vfs.FS = n.fs
	if n.inject != nil {
		disk = vfs.Inject(disk, n.inject)
	}
	s, err := New(Options{
		Config: cmp.Or(n.restart.Swap(nil), c.config(id)), FS: disk,
		RaftStores: func(string, *slog.Logger) (cluster.Stores, error) { return n.stores, nil },
		Logger:     slog.New(slog.NewTextHandler(&n.log, nil)),
		Listen:     c.listen, Dial: c.dialer(id), SharedSecrets: c.secrets,
		Restart: func(next *config.Broker) error {
			n.restart.Store(next)
			return nil
		},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := s.Start(ctx)
		if err == nil {
			n.Server = s
		}
		result <- err
	}()
	return result
}

// stop shuts a node down cleanly, and lets the others apply what it committed last.
func (c *testCluster) stop(id int32) {
	c.t.Helper()
	if err := c.nodes[id].Stop(context.Background()); err != nil {
		c.t.Errorf("stopping node %d: %v", id, err)
	}
	c.nodes[id].Server = nil
	synctest.Wait()
}

// kill ends a node at once. What it has written stays, and its ports refuse connections.
func (c *testCluster) kill(id int32) {
	n := c.nodes[id]
	if n.Server == nil {
		return
	}
	disk := n.fs.CrashClone(nil)
	for _, l := range n.node.Listeners {
		l.Close()
	}
	c.isolate(id)
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	n.Stop(ended)
	n.Server = nil
	n.fs = disk
	c.heal(id)
}

// isolate cuts a node off from the other nodes. Their dials get no answer.
func (c *testCluster) isolate(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isolated[id] = true
	for conn, ends := range c.conns {
		if ends[0] != 0 && ends[0] != ends[1] && (ends[0] == id || ends[1] == id) {
			conn.Close()
			delete(c.conns, conn)
		}
	}
}

// stall stops a node's fetches from its leaders, while its heartbeats continue.
func (c *testCluster) stall(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stalled[id] = true
	for conn, ends := range c.conns {
		if ends[0] == id {
			conn.Close()
		}
	}
}

// reroute sets c.route, and closes the connections between nodes that it changes.
func (c *testCluster) reroute(route func(from int32, address string) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.route = route
	for conn, ends := range c.conns {
		if to := c.dialed[conn]; route != nil && ends[0] != 0 && route(ends[0], to) != to {
			conn.Close()
		}
	}
}

// heal undoes isolate and stall.
func (c *testCluster) heal(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.isolated, id)
	delete(c.stalled, id)
}

// client connects to a node.
func (c *testCluster) client(id int32) *client {
	c.t.Helper()
	return c.clientAt(fmt.Sprintf("127.0.0.%d:9092", id))
}

func (c *testCluster) clientAt(address string) *client {
	c.t.Helper()
	conn, err := c.dialer(0)(c.t.Context(), "tcp", address)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	return &client{t: c.t, conn: conn}
}

// image returns the newest image of any running node.
func (c *testCluster) image() (newest *cluster.Image) {
	for _, n := range c.nodes {
		if n.Server != nil && (newest == nil || n.node.Image().Index > newest.Index) {
			newest = n.node.Image()
		}
	}
	return newest
}

// partition returns the newest state of a partition.
func (c *testCluster) partition(topic string, index int32) *cluster.Partition {
	return &c.image().Topic(topic).Partitions[index]
}

// controller returns the id of the active controller, once there is one.
func (c *testCluster) controller() (id int32) {
	c.t.Helper()
	c.await("a controller", func() bool {
		for _, n := range c.nodes {
			if n.Server != nil && n.controller.Active() {
				id = n.id
			}
		}
		return id != 0
	})
	return id
}

// await advances the bubble's clock until done holds, and returns how long that took.
func (c *testCluster) await(what string, done func() bool) time.Duration {
	c.t.Helper()
	began := time.Now()
	for synctest.Wait(); !done(); synctest.Wait() {
		if time.Since(began) > 2*time.Minute {
			c.t.Fatalf("gave up waiting for %s", what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

// createTopic creates a topic with one partition per list of replicas, and returns its ID.
func (c *testCluster) createTopic(name string, replicas [][]int32, configs ...string) [16]byte {
	c.t.Helper()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	for i, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: ids})
	}
	for _, kv := range configs {
		key, value, _ := strings.Cut(kv, "=")
		topic.Configs = append(topic.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	created := do(c.client(replicas[0][0]), &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 10000, Topics: []kmsg.CreateTopicsRequestTopic{topic},
	}).Topics[0]
	if created.ErrorCode != 0 {
		c.t.Fatalf("creating %s: %s", name, adminapi.CreationError(created))
	}
	time.Sleep(10 * time.Millisecond) // an announcement that overtook its entry is repeated
	synctest.Wait()
	return created.TopicID
}

func (c *testCluster) listen(_ context.Context, _, address string) (net.Listener, error) {
	l := testenv.NewListener(address)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[address] = l
	return l, nil
}

// dialer returns the Dial function of a node, or of a client for 0.
func (c *testCluster) dialer(from int32) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		for {
			if conn, err := c.connect(from, address); conn != nil || err != nil {
				return conn, err
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

// connect returns neither a connection nor an error if the address does not answer.
func (c *testCluster) connect(from int32, address string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.route != nil && from != 0 {
		address = c.route(from, address)
		if address == "" {
			return nil, nil
		}
	}
	l := c.listeners[address]
	to := int32(netip.MustParseAddrPort(address).Addr().As4()[3])
	if l == nil || l.Closed() {
		return nil, syscall.ECONNREFUSED
	}
	if from != 0 && from != to && (c.isolated[from] || c.isolated[to]) {
		return nil, nil
	}
	if c.stalled[from] && strings.HasSuffix(address, ":9092") {
		return nil, nil
	}
	near, far := net.Pipe()
	if err := l.Offer(far); err != nil {
		return nil, err
	}
	c.conns[far] = [2]int32{from, to}
	c.dialed[far] = address
	return &watchSniffer{near, c, to}, nil
}

// A watchSniffer notes the connections on which voters watch each other.
type watchSniffer struct {
	net.Conn
	c  *testCluster
	to int32
}

func (w *watchSniffer) Write(b []byte) (int, error) {
	if bytes.HasSuffix(b, fmt.Appendf(nil, `"to":%d,"unaware":true}`, w.to)) {
		w.c.mu.Lock()
		w.c.watches[w.to] = append(w.c.watches[w.to], w.Conn)
		w.c.mu.Unlock()
	}
	time.Sleep(time.Duration(w.c.latency.Load()))
	return w.Conn.Write(b)
}
