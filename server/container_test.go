package server

import (
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

const (
	gatewayIP   = "172.17.0.1"
	containerIP = "172.17.0.2"
	neighborIP  = "172.17.0.3"
)

// A bridged broker runs as in the image, on Docker's default bridge.
type bridged struct {
	*Server
	t   *testing.T
	log *testenv.LogBuffer
}

func startBridged(t *testing.T) bridged {
	o := memoryStorage(t, "advertised.listeners=PLAINTEXT://localhost:19092",
		"advertised.neighbors.enable=true", "create.topics=t:1:1")
	log := new(testenv.LogBuffer)
	o.Listen = listenInMemory
	o.Logger = log.Logger(slog.LevelWarn)
	s := startServerWith(t, o)
	s.node.Neighbors["PLAINTEXT"].Root = fstest.MapFS{"proc/net/route": {Data: []byte(
		"eth0 00000000 010011AC 3 0 0 0 00000000\neth0 000011AC 00000000 1 0 0 0 0000FFFF\n")}}
	return bridged{s, t, log}
}

type bridgedConn struct {
	net.Conn
	from string
}

func (c bridgedConn) LocalAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(containerIP), Port: 9092}
}

func (c bridgedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.from), Port: 1} }

func (b bridged) dial(from, library string) *client {
	ours, theirs := net.Pipe()
	b.t.Cleanup(func() { ours.Close() })
	b.node.Listeners[0].Sockets[0].(*testenv.Listener).Offer(bridgedConn{theirs, from})
	c := &client{t: b.t, conn: ours}
	c.ask(&kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: library, ClientSoftwareVersion: "1",
	})
	return c
}

func (c *client) ask(req kmsg.Request) kmsg.Response { return c.receive(req, c.send(req)) }

func lookUp(topic string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
}

func TestHostAndNeighborsGetTheirOwnAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBridged(t)
		for from, want := range map[string]string{
			gatewayIP: "localhost 19092", containerIP: "localhost 19092",
			neighborIP: containerIP + " 9092",
		} {
			c := b.dial(from, "lib")
			check := func(api, host string, port int32) {
				if got := fmt.Sprint(host, " ", port); got != want {
					t.Errorf("%s from %s has %s, want %s", api, from, got, want)
				}
			}
			m := c.ask(lookUp("t")).(*kmsg.MetadataResponse).Brokers[0]
			check("Metadata", m.Host, m.Port)
			d := c.ask(new(kmsg.DescribeClusterRequest)).(*kmsg.DescribeClusterResponse).Brokers[0]
			check("DescribeCluster", d.Host, d.Port)
			find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"}
			c.ask(find) // creates the offsets topic
			synctest.Wait()
			f := c.ask(find).(*kmsg.FindCoordinatorResponse)
			check("FindCoordinator", f.Host, f.Port)
		}
	})
}

func TestStrandedClientsCauseOneWarning(t *testing.T) {
	// The clients act 60 times, with a second in between.
	retry := func(from string, requests ...kmsg.Request) func(bridged) func() {
		return func(b bridged) func() {
			c := b.dial(from, "librdkafka")
			return func() {
				for _, req := range requests {
					c.ask(req)
				}
			}
		}
	}
	idle := func(library string, req kmsg.Request) func(bridged) func() {
		return func(b bridged) func() {
			b.dial(gatewayIP, library).ask(req)
			return func() {}
		}
	}
	check := func(library string) func(bridged) func() {
		return func(b bridged) func() {
			return func() {
				c := b.dial(gatewayIP, library)
				c.ask(lookUp("t"))
				c.ask(lookUp("t"))
				c.conn.Close()
				time.Sleep(2 * time.Second)
			}
		}
	}
	const java = "apache-kafka-java"
	brokers := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{}}
	for name, c := range map[string]struct {
		warnings int
		start    func(bridged) func()
	}{
		"producer":        {1, retry(gatewayIP, lookUp("t"))},
		"member":          {1, retry(gatewayIP, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})},
		"admin":           {1, retry(gatewayIP, brokers)},
		"Java 3":          {1, idle(java, lookUp("t"))},
		"Java tool":       {0, check(java)},
		"neighbor":        {0, retry(neighborIP, lookUp("t"))},
		"missing topic":   {0, retry(gatewayIP, lookUp("missing"))},
		"list of topics":  {0, retry(gatewayIP, &kmsg.MetadataRequest{Version: 9})},
		"working admin":   {0, retry(gatewayIP, brokers, new(kmsg.ListGroupsRequest))},
		"health check":    {0, check("librdkafka")},
		"idle kcat":       {0, idle("librdkafka", lookUp("t"))},
		"unused producer": {0, idle(java, brokers)},
		"verified port": {0, func(b bridged) func() {
			b.dial(gatewayIP, "lib").produce("t", 0, batch(b.t, 1, 1))
			time.Sleep(time.Second)
			return retry(gatewayIP, lookUp("t"))(b)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBridged(t)
				act := c.start(b)
				for range 60 {
					act()
					time.Sleep(time.Second)
				}
				got := b.log.Count("KAFKA_ADVERTISED_LISTENERS")
				stranded := b.monitor.Stranded()
				if got != c.warnings || (stranded == gatewayIP) != (got == 1) {
					t.Errorf("stranded %q, log:\n%s", stranded, b.log)
				}
				b.dial(gatewayIP, "lib").produce("t", 0, batch(t, 1, 1))
				if b.monitor.Stranded() != "" {
					t.Error("a client that works does not end the finding")
				}
			})
		})
	}
}
