package surveytest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/admin"
	"oncelog/internal/testenv"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/server"
	"oncelog/survey"
)

// A Cluster is a survey.Cluster that sends in-process requests through node 1, with all rights.
type Cluster struct {
	Servers []*server.Server // node i is at index i-1
	Addrs   []string         // of their client listeners

	stops     []func()
	histories []*survey.History
}

// Start runs a single node until the test ends. Settings are "key=value".
func Start(t testing.TB, settings ...string) *Cluster { return start(t, 1, settings) }

// StartThree runs a cluster of three nodes until the test ends.
func StartThree(t testing.TB, settings ...string) *Cluster { return start(t, 3, settings) }

// StartOn runs a single node that accepts its clients from l, so it also runs in a synctest bubble.
func StartOn(t testing.TB, l net.Listener, settings ...string) *Cluster {
	t.Helper()
	address := l.Addr().String()
	settings = append([]string{"listeners=PLAINTEXT://" + address, "log.dirs=/data"}, settings...)
	c := &Cluster{Addrs: []string{address}}
	c.add(t, map[string]net.Listener{address: l}, settings)
	c.run(t)
	return c
}

// Request implements survey.Cluster.
func (c *Cluster) Request(
	ctx context.Context, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	if node == survey.AnyNode || node == 1 {
		return c.Servers[0].Request(ctx, req)
	}
	return c.Servers[0].RequestAt(ctx, node, req)
}

// OverSockets returns a client that connects over TCP, as the commands do.
func (c *Cluster) OverSockets(t testing.TB) survey.Cluster {
	client, err := admin.New(map[string]string{"bootstrap.servers": strings.Join(c.Addrs, ",")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client.Cluster()
}

// Sample adds one sample to the history of each node. The nodes take none by themselves.
func (c *Cluster) Sample(ctx context.Context) {
	for i, s := range c.Servers {
		c.histories[i].Sample(ctx, survey.Local(int32(i+1), s.Request, s.RequestAt))
	}
}

// Stop stops a node without waiting for a controlled shutdown.
func (c *Cluster) Stop(node int32) { c.stops[node-1]() }

func start(t testing.TB, n int, settings []string) *Cluster {
	t.Helper()
	c := new(Cluster)
	sockets := map[string]net.Listener{}
	reserve := func() string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		sockets[l.Addr().String()] = l
		return l.Addr().String()
	}
	var listeners, voters []string
	for i := range n {
		c.Addrs = append(c.Addrs, reserve())
		listeners = append(listeners, "listeners=PLAINTEXT://"+c.Addrs[i])
		if n > 1 {
			address := reserve()
			listeners[i] += ",CONTROLLER://" + address
			voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
		}
	}
	common := []string{
		"log.dirs=/data", "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	}
	if n > 1 {
		common = append(common, "controller.listener.names=CONTROLLER",
			"process.roles=broker,controller",
			"controller.quorum.voters="+strings.Join(voters, ","))
	}
	for i := range n {
		own := append([]string{fmt.Sprint("node.id=", i+1), listeners[i]}, common...)
		c.add(t, sockets, append(own, settings...))
	}
	c.run(t)
	return c
}

func (c *Cluster) add(t testing.TB, sockets map[string]net.Listener, settings []string) {
	t.Helper()
	cfg, _, err := config.Load(config.LoadOptions{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	history := new(survey.History)
	s, err := server.New(server.Options{
		Config: cfg, FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler),
		Listen: func(ctx context.Context, network, address string) (net.Listener, error) {
			if l := sockets[address]; l != nil {
				return l, nil
			}
			return new(net.ListenConfig).Listen(ctx, network, address)
		},
		RaftStores: memraft.New(), Reports: history.Reports(),
	})
	if err != nil {
		t.Fatal(err)
	}
	c.Servers = append(c.Servers, s)
	c.histories = append(c.histories, history)
}

// run starts the servers together, and returns when each one lists all as unfenced.
func (c *Cluster) run(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c.stops = make([]func(), len(c.Servers))
	t.Cleanup(func() {
		var wg sync.WaitGroup
		for _, stop := range c.stops {
			if stop != nil {
				wg.Go(stop)
			}
		}
		wg.Wait()
	})
	var wg sync.WaitGroup
	for i, s := range c.Servers {
		wg.Go(func() {
			if err := s.Start(ctx); err != nil {
				t.Errorf("node %d: %v", i+1, err)
				return
			}
			c.stops[i] = sync.OnceFunc(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
				defer cancel()
				s.Stop(ctx)
			})
			if err := awaitBrokers(ctx, s, len(c.Servers)); err != nil {
				t.Errorf("node %d: %v", i+1, err)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func awaitBrokers(ctx context.Context, s *server.Server, n int) (err error) {
	deadline, _ := ctx.Deadline()
	if !testenv.Poll(time.Until(deadline), func() bool {
		var resp *kmsg.DescribeClusterResponse
		resp, err = kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, s)
		return err != nil || len(resp.Brokers) == n
	}) {
		return context.DeadlineExceeded
	}
	return err
}
