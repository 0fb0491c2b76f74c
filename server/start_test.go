package server

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv/memraft"
	"oncelog/protocol"
)

// A metadata directory inside the log directory is not mistaken for a partition.
func TestMetadataInsideLogDirectory(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		_, stop := startStoppable(t, Options{
			Config: testConfig(t, dir, "metadata.log.dir="+filepath.Join(dir, "meta", "data")),
		})
		stop()
	}
}

func TestOnlyInternalTopicsRollEarly(t *testing.T) {
	unstarted, err := New(Options{Config: testConfig(t, t.TempDir())})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*Server{unstarted, startServer(t)} {
		for _, topic := range []string{
			offsetsTopic, transactionsTopic, "__share_group_state", "t",
		} {
			if got := s.node.TopicConfig(topic).RollEarly; got != (topic != "t") {
				t.Errorf("%s: RollEarly = %t", topic, got)
			}
		}
	}
}

// The settings of a second start change neither the cluster ID nor an existing topic.
func TestFirstStartTakesClusterIDAndTopics(t *testing.T) {
	dir := t.TempDir()
	for _, settings := range [][]string{
		{"cluster.id=first", "create.topics=a:3:1:compact"},
		{"cluster.id=second", "create.topics=a:5:1,b"},
	} {
		t.Run(settings[0], func(t *testing.T) {
			s := startServerWith(t, Options{Config: testConfig(t, dir, settings...)})
			im := s.node.Image()
			a := im.Topic("a")
			if im.ClusterID != "first" || a == nil || len(a.Partitions) != 3 ||
				s.node.TopicConfig("a").CleanupDelete {
				t.Errorf("cluster %s, topic %+v", im.ClusterID, a)
			}
			if has := im.Topic("b") != nil; has != (settings[0] == "cluster.id=second") {
				t.Errorf("topic b exists: %t", has)
			}
		})
	}
}

// With only KAFKA_ADVERTISED_LISTENERS set, clients may arrive on its port or on the default one.
func TestAdvertisedPortMayBeMapped(t *testing.T) {
	for taken, want := range map[string]int{"": 2, ":19092": 1, "127.0.0.1:9092": 1} {
		cfg, _, err := config.Load(config.LoadOptions{
			Env: []string{
				"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://:19092", "KAFKA_LOG_DIRS=" + t.TempDir(),
			}})
		if err != nil {
			t.Fatal(err)
		}
		var sockets []net.Listener
		s := startServerWith(t, Options{
			Config: cfg,
			Listen: func(_ context.Context, network, address string) (net.Listener, error) {
				if address == taken {
					return nil, syscall.EADDRINUSE
				}
				socket, err := net.Listen(network, "127.0.0.1:0")
				sockets = append(sockets, socket)
				return socket, err
			},
		})
		if len(sockets) != want || (s.AlternateAddr() != nil) != (want == 2) {
			t.Errorf("%q taken: %d sockets, want %d", taken, len(sockets), want)
		}
		for _, socket := range sockets {
			conn, err := net.Dial("tcp", socket.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			c := protocol.NewClient(conn, "test")
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c)
			c.Close()
			if err != nil || resp.Brokers[0].Host != "127.0.0.1" || resp.Brokers[0].Port != 19092 {
				t.Errorf("%q taken: %+v, %v", taken, resp, err)
			}
		}
	}
}

// A failingLog is a raft log whose writes fail while broken reports true.
type failingLog struct {
	raft.LogStore
	broken func() bool
}

func (l failingLog) StoreLogs(logs []*raft.Log) error {
	if l.broken() {
		return syscall.EIO
	}
	return l.LogStore.StoreLogs(logs)
}

// The first metadata write after the registration allocates producer IDs. If it fails, Start must
// stop the reconciler. The bubble detects any goroutine that is left.
func TestFailedStartStopsTheReconciler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *Server
		o := memoryStorage(t)
		o.Logger = testLog(t)
		o.Listen = listenInMemory
		o.RaftStores = func(dir string, log *slog.Logger) (cluster.Stores, error) {
			stores, err := memraft.New()(dir, log)
			stores.Log = failingLog{stores.Log, func() bool { return s.brokerEpoch.Load() >= 0 }}
			return stores, err
		}
		s, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := s.Start(ctx); err == nil || !strings.Contains(err.Error(), "producer ids") {
			t.Errorf("got %v, want an error about producer ids", err)
		}
	})
}
