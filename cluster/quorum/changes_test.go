package quorum

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// A testCluster has nodes of a dynamic quorum. The address of node N is "nN:1".
type testCluster struct {
	t         *testing.T
	accepting sync.WaitGroup

	mu      sync.Mutex
	running map[string]*Member
	disks   map[int32]*raft.InmemStore
	failed  map[int32]error
	log     *fullLog // of the node that started last
	retired protocol.UUID
}

func hostOf(id int32) string { return fmt.Sprintf("n%d:1", id) }

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{
		t: t, running: map[string]*Member{}, disks: map[int32]*raft.InmemStore{},
		failed: map[int32]error{},
	}
	t.Cleanup(c.accepting.Wait)
	return c
}

func (c *testCluster) at(address string) *Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running[address]
}

func (c *testCluster) node(id int32) *Member { return c.at(hostOf(id)) }

// alias makes another address lead to m.
func (c *testCluster) alias(address string, m *Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[address] = m
}

func (c *testCluster) dial(_ context.Context, address string) (net.Conn, error) {
	peer := c.at(address)
	if peer == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	c.accepting.Go(func() {
		defer far.Close()
		io.ReadFull(far, make([]byte, len(protocol.StreamMagic)))
		peer.Accept(c.t.Context(), far, nil)
	})
	return near, nil
}

// start opens a controller that knows the address of node 1, and waits for it to settle.
func (c *testCluster) start(id int32, changes ...func(*Membership)) *Member {
	if c.disks[id] == nil {
		c.disks[id] = raft.NewInmemStore()
	}
	ms := Membership{
		Address: hostOf(id), BrokerAddress: hostOf(id), Bootstrap: []string{hostOf(1)},
		DirectoryID: func() protocol.UUID { return protocol.UUID{byte(id)} }, DialAddress: c.dial,
		Probe: func(_ context.Context, address string) error {
			if c.at(address) == nil {
				return syscall.ECONNREFUSED
			}
			return nil
		},
	}
	for _, change := range changes {
		change(&ms)
	}
	c.log = &fullLog{LogStore: c.disks[id]}
	conf := raft.DefaultConfig()
	conf.Logger = hclog.NewNullLogger()
	conf.CommitTimeout = 200 * time.Millisecond
	conf.ShutdownOnRemove = false
	m, err := Open(Options{
		NodeID: id, ClusterID: func() string { return "c" }, Raft: conf, Machine: &raft.MockFSM{},
		Log: c.log, Stable: c.disks[id], Snapshots: raft.NewInmemSnapshotStore(),
		RequestTimeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler), Membership: ms,
		Retired: func(directory protocol.UUID) bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return directory == c.retired && directory != protocol.UUID{}
		},
		Failed: func(err error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.failed[id] = err
		},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.mu.Lock()
	c.running[hostOf(id)] = m
	c.mu.Unlock()
	c.t.Cleanup(func() { m.Close() })
	time.Sleep(3 * time.Second)
	return m
}

func founder(ms *Membership)    { ms.Founders = []int32{1} }
func brokerOnly(ms *Membership) { ms.Address = "" }
func autoJoin(ms *Membership)   { ms.AutoJoin = true }

func (c *testCluster) kill(id int32) {
	m := c.node(id)
	c.mu.Lock()
	delete(c.running, hostOf(id))
	c.mu.Unlock()
	m.Close()
}

// want checks the configuration that a node has, and returns its leader.
func (c *testCluster) want(id int32, voters, observers []int32) *Member {
	c.t.Helper()
	time.Sleep(time.Second)
	m := c.node(id)
	if got := m.config(); !slices.Equal(got.voters, voters) ||
		!slices.Equal(got.observers, observers) || m.Leader() < 0 {
		c.t.Fatalf("node %d has the voters %v, the observers %v and the leader %d; want %v and %v",
			id, got.voters, got.observers, m.Leader(), voters, observers)
	}
	return c.node(m.Leader())
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestOneVoterBecomesThreeAndAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		ctx := t.Context()
		leader := c.start(1, founder)
		c.start(2)
		c.start(3)
		c.start(4, brokerOnly)
		c.want(4, []int32{1}, []int32{2, 3, 4})
		wantError(t, leader.AddVoter(ctx, 1, protocol.UUID{1}), ErrIsVoter)
		wantError(t, leader.AddVoter(ctx, 2, protocol.UUID{9}), ErrLagging)
		wantError(t, leader.AddVoter(ctx, 4, protocol.UUID{4}), ErrUnreachable)
		wantError(t, leader.AddVoter(ctx, 5, protocol.UUID{5}), ErrUnreachable)
		wantError(t, leader.RemoveVoter(ctx, 1, protocol.UUID{1}), ErrNoVoter)
		wantError(t, c.node(2).AddVoter(ctx, 2, protocol.UUID{2}), raft.ErrNotLeader)
		wantError(t, leader.AddVoter(ctx, 2, protocol.UUID{2}), nil)
		wantError(t, leader.AddVoter(ctx, 3, protocol.UUID{3}), nil)

		// The only bootstrap server is gone, and a node that restarts has the addresses in its log.
		c.kill(1)
		c.kill(4)
		c.start(4, brokerOnly)
		leader = c.want(4, []int32{1, 2, 3}, []int32{4})
		self := leader.self.NodeID
		other := 5 - self
		wantError(t, leader.RemoveVoter(ctx, other, protocol.UUID{byte(other)}), ErrNotRemovable)
		wantError(t, leader.RemoveVoter(ctx, 1, protocol.UUID{9}), ErrNoVoter)
		wantError(t, leader.RemoveVoter(ctx, 1, protocol.UUID{1}), nil)
		wantError(t, leader.RemoveVoter(ctx, self, protocol.UUID{byte(self)}), raft.ErrNotLeader)
		leader = c.want(4, []int32{2, 3}, []int32{1, 4})
		wantError(t, leader.RemoveVoter(ctx, self, protocol.UUID{byte(self)}), nil)

		// The first node returns with a log in which it is a voter.
		c.start(1, founder)
		c.want(1, []int32{other}, []int32{1, self, 4})
	})
}

func TestLeaderUsesNoConfigurationThatItCouldNotStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		log := c.log
		c.start(2)
		log.full.Store(true)
		time.AfterFunc(time.Second, func() { log.full.Store(false) })
		leader.AddVoter(t.Context(), 2, protocol.UUID{2})
		time.Sleep(5 * time.Second)
		c.want(2, leader.config().voters, leader.config().observers)
	})
}

func TestChangeBehindAHangingDiskIsPlannedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		log := c.log
		c.start(2)
		c.start(3)
		c.want(1, []int32{1}, []int32{2, 3})
		addLate := func(id int32) error {
			// It ends between two plans. At that instant, every follower lags by one entry.
			log.delay.Store(int64(8*maxViewAge + maxViewAge/2))
			leader.raft.Apply(nil, 0)
			synctest.Wait()
			return leader.AddVoter(t.Context(), id, protocol.UUID{byte(id)})
		}
		time.AfterFunc(time.Second, func() { c.kill(2) })
		wantError(t, addLate(2), ErrUnreachable)
		time.Sleep(4 * time.Second)
		wantError(t, addLate(3), nil)
		c.want(1, []int32{1, 3}, []int32{2})
	})
}

func TestFollowerContinuesAtOnceAfterAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		follower := c.start(2)
		c.log.full.Store(true)
		wantError(t, leader.raft.Apply(nil, 0).Error(), nil)
		time.Sleep(time.Minute)
		c.log.full.Store(false)
		time.Sleep(2 * resendInterval)
		if got, want := follower.raft.LastIndex(), leader.raft.LastIndex(); got != want {
			t.Errorf("the follower has %d of %d entries", got, want)
		}
	})
}

func TestObserversDoNotConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		c.start(2, autoJoin)
		c.start(3)
		c.start(4, brokerOnly)
		c.want(1, []int32{1, 2}, []int32{3, 4})
		term := leader.raft.CurrentTerm()
		wantError(t, leader.Confirm(t.Context(), term), nil)
		c.kill(2)
		wantError(t, leader.Confirm(t.Context(), term), raft.ErrNotLeader)
	})
}

// A removed node exits, so its vote would count against the quorum.
func TestRemovedObserverGetsNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		removed := c.start(2)
		c.want(1, []int32{1}, []int32{2})
		leader.Unchanged(t.Context(), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.retired = removed.self.Directory
		})
		wantError(t, leader.AddVoter(t.Context(), 2, protocol.UUID{2}), ErrUnreachable)
		c.want(1, []int32{1}, []int32{2})
	})
}

func TestKilledObserverIsGoneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		c.start(2, brokerOnly)
		if _, err := leader.Forget(2); !errors.Is(err, ErrNotRemovable) || leader.Peer(2).Gone {
			t.Fatalf("a running node is gone: %v", err)
		}
		c.kill(2)
		time.Sleep(20 * time.Millisecond)
		if !leader.Peer(2).Gone {
			t.Errorf("not gone: %+v", leader.Peer(2))
		}
		_, err := leader.Forget(2)
		wantError(t, err, nil)
		c.want(1, []int32{1}, nil)
	})
}

func TestEmptiedDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		all := func(ms *Membership) {
			ms.Bootstrap = []string{hostOf(1), hostOf(2), hostOf(3)}
			ms.FoundWithBootstrap = true
		}
		wipe := func(id int32) {
			c.kill(id)
			delete(c.disks, id)
		}
		for id := range int32(3) {
			c.start(id+1, all)
		}
		c.start(4, brokerOnly)
		wipe(4)
		c.start(4, brokerOnly)
		c.want(4, []int32{1, 2, 3}, []int32{4})

		wipe(3)
		if m := c.start(3, all); m.Leader() >= 0 || m.votes() || !m.isSuperseded() {
			t.Fatal("an emptied voter takes part")
		}
		c.kill(3)
		c.start(3, all, autoJoin)
		leader := c.want(3, []int32{1, 2, 3}, []int32{4})
		if !c.node(3).votes() {
			t.Fatal("auto-join has not replaced the old disk")
		}
		wantError(t, leader.RemoveVoter(t.Context(), 3, protocol.UUID{3}), nil)
		time.Sleep(time.Minute)
		c.want(3, []int32{1, 2}, []int32{3, 4})
	})
}

// A node that replays the log passes the configuration in which its id was the only voter.
func TestFoundersIDCanBeUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.start(1, founder)
		second := c.start(2, autoJoin)
		c.node(1).Resign()
		successor := c.want(2, []int32{1, 2}, nil)
		wantError(t, successor.RemoveVoter(t.Context(), 1, protocol.UUID{1}), nil)
		c.kill(1)
		delete(c.disks, 1)
		term := second.raft.CurrentTerm()
		c.start(1, func(ms *Membership) { ms.Bootstrap = []string{hostOf(2)} })
		c.want(1, []int32{2}, []int32{1})
		if !second.Leads(term) {
			t.Error("the new node has caused an election")
		}
	})
}

func TestTwoQuorumsWithOneClusterIDDoNotMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.start(2, func(ms *Membership) {
			ms.Founders = []int32{2}
			ms.Bootstrap = nil
		})
		c.start(3, func(ms *Membership) { ms.Bootstrap = []string{hostOf(2)} })
		c.kill(2)
		c.kill(3)
		c.start(1, founder)
		c.start(3)
		c.want(1, []int32{1}, nil)
	})
}

func TestBootstrapAddressYieldsToTheAdvertisedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const balancer = "balancer:1"
		c := newTestCluster(t)
		c.alias(balancer, c.start(1, founder))
		m := c.start(2, func(ms *Membership) { ms.Bootstrap = []string{balancer} })
		for _, want := range []string{balancer, hostOf(1), balancer} {
			if got := m.Address(1); got != want {
				t.Errorf("node 1 is at %s, want %s", got, want)
			}
			m.DialFailed(1, want)
			m.DialFailed(1, want)
			m.DialFailed(1, "its-broker:1")
		}
	})
}

func TestBootstrapAddressThatLedToASearchingNodeIsDialedAgain(t *testing.T) {
	for _, wrong := range []int32{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			const name = "name:1"
			c := newTestCluster(t)
			first := c.start(1, founder)
			c.start(2, func(ms *Membership) { ms.Bootstrap = []string{"nowhere:1"} })
			m := c.start(3, func(ms *Membership) { ms.Bootstrap = []string{name} })
			c.alias(name, c.node(wrong))
			time.Sleep(5 * maxRedial)
			c.alias(name, first)
			time.Sleep(5 * maxRedial)
			if m.leaderStatus().NodeID != 1 {
				t.Errorf("after node %d has answered, the leader is not found", wrong)
			}
		})
	}
}

func TestNodeThatLaterReachesItselfFoundsNoSecondQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const balancer = "balancer:1"
		c := newTestCluster(t)
		founding := func(ms *Membership) {
			ms.Bootstrap = []string{balancer}
			ms.FoundWithBootstrap = true
		}
		other := c.start(1, func(ms *Membership) { ms.Bootstrap = []string{"nowhere:1"} })
		m := c.start(2, founding)
		c.alias(balancer, other)
		time.Sleep(maxRedial + campaignStep)
		c.alias(balancer, m)
		time.Sleep(maxRedial + campaignStep)
		if m.firstVoters() != nil {
			t.Errorf("it founds a quorum of %v", m.firstVoters())
		}
	})
}
