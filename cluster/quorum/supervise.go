package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// campaignStep separates the turns in which the voters form the quorum or start an election.
	campaignStep = 100 * time.Millisecond

	// A node without a leader logs that after firstReport, and then once per reportInterval.
	firstReport    = 300 * time.Millisecond
	reportInterval = 30 * time.Second

	changeTimeout = 10 * time.Second // limits the wait to start a change of the configuration
)

// supervise forms the quorum, admits replaced voters and shortens elections.
func (m *Member) supervise() {
	var form, campaign, report <-chan time.Time
	var contact time.Time   // raft's last contact when the leader was lost
	var term uint64         // the term that has no leader
	lostLeader := int32(-1) // an entry of that one may still have been on its way
	fresh := true           // no leader has been seen and no election started
	joined := false         // a leader has been seen
	for {
		changed := m.Changed()
		leader := m.Leader()
		if leader >= 0 {
			fresh, joined, report = false, true, nil
		} else if report == nil {
			report = time.After(firstReport)
		}
		if err := m.refused(); err != nil && !joined {
			m.fail(err)
			return
		}
		// Whoever writes the first configuration campaigns at once, so the voters take turns.
		if _, ok := m.firstConfiguration(); !ok {
			form = nil
		} else if form == nil {
			turn := slices.Index(m.self.Voters, m.self.NodeID)
			form = time.After(time.Duration(turn) * campaignStep)
		}
		m.admit()
		m.forgetStaleLeader()
		lost := m.takeLostTerm()
		if lost > 0 {
			contact, lostLeader = m.raft.LastContact(), leader
		}
		if lost > 0 || fresh && m.leaderless() {
			term = cmp.Or(lost, m.raft.CurrentTerm())
			fresh, campaign = false, time.After(time.Duration(m.rank(leader))*campaignStep)
		}
		select {
		case <-changed:
		case <-form:
			m.bootstrap()
		case term = <-m.outranked:
			// The candidate has deposed the leader, perhaps before this node suspected it.
			contact, lostLeader = m.raft.LastContact(), -1
			campaign = time.After(time.Duration(max(m.rank(-1), 1)) * campaignStep)
		case <-campaign:
			idle := m.raft.LastContact().Equal(contact) // it has not voted since
			if leader := m.Leader(); leader >= 0 {
				idle = leader == lostLeader && m.raft.CurrentTerm() == term
			}
			if idle && m.raft.State() == raft.Follower {
				m.takeTurn(term)
			}
		case <-report:
			report = time.After(m.reportWaiting(joined))
		case <-m.ctx.Done():
			return
		}
	}
}

// refused returns an error if another process is this voter, or if so many voters refuse this node
// that it cannot be part of a majority.
func (m *Member) refused() error {
	var refusals []error
	for _, id := range m.self.Voters {
		_, err := m.watched(id)
		if _, ok := errors.AsType[refusal](err); !ok {
			continue
		}
		refusals = append(refusals, fmt.Errorf("refused by voter %d: %w", id, err))
		if id == m.self.NodeID {
			return refusals[len(refusals)-1]
		}
	}
	if n := len(m.self.Voters); n-len(refusals) <= n/2 {
		return refusals[0]
	}
	return nil
}

// firstConfiguration returns the configuration of a new quorum, which is the same on each voter. ok
// is true if all voters are present and none has a configuration.
func (m *Member) firstConfiguration() (c raft.Configuration, ok bool) {
	clusterID := ""
	for _, id := range m.self.Voters {
		s, err := m.watched(id)
		if id == m.self.NodeID {
			s, err = m.status(), nil
		}
		clusterID = cmp.Or(clusterID, s.ClusterID)
		if err != nil || len(s.Members) > 0 || s.ClusterID != "" && s.ClusterID != clusterID {
			return c, false
		}
		c.Servers = append(c.Servers,
			raft.Server{ID: serverID(id), Address: address(id, s.Directory)})
	}
	return c, true
}

// bootstrap writes the first configuration, unless another voter has been faster.
func (m *Member) bootstrap() {
	if c, ok := m.firstConfiguration(); ok && m.raft.BootstrapCluster(c).Error() == nil {
		m.notify()
	}
}

// admit makes the leader add a voter that has come back after Forget.
func (m *Member) admit() {
	for _, id := range m.self.Voters {
		_, isMember := m.members()[id]
		s, err := m.watched(id)
		if isMember || err != nil || m.raft.State() != raft.Leader {
			continue
		}
		added := m.raft.AddVoter(serverID(id), address(id, s.Directory), 0, changeTimeout)
		if added.Error() == nil {
			m.opts.Logger.Info("a voter has joined", slog.Int("voter", int(id)))
			m.notify()
		}
	}
}

// Forget makes the leader remove a voter that is not running, so that a node with another disk can
// take its id. It reports whether the voter was a member.
func (m *Member) Forget(id int32) (wasMember bool, err error) {
	members := m.members()
	if _, ok := members[id]; !ok {
		return false, nil
	}
	if m.Peer(id).Reachable {
		return true, fmt.Errorf("node %d is running: %w", id, ErrNotRemovable)
	}
	if m.Reachable() <= (len(members)-1)/2 {
		return true, fmt.Errorf("too few other voters are running: %w", ErrNotRemovable)
	}
	defer m.notify()
	return true, m.raft.RemoveServer(serverID(id), 0, changeTimeout).Error()
}

// ErrNotRemovable is wrapped by the reasons for which Forget keeps a voter.
var ErrNotRemovable = errors.New("the voter cannot be removed")

// forgetStaleLeader makes a candidate forget a leader that no longer says that it leads. After
// startElection, raft notes the winner of the same term but stays a candidate, and a candidate has
// no timer for its leader. If that one fails, it would refuse every vote forever.
func (m *Member) forgetStaleLeader() {
	leader := m.Leader()
	if leader < 0 || m.raft.State() != raft.Candidate {
		return
	}
	if s, err := m.watched(leader); err != nil || s.Leader != leader {
		m.startElection() // to a candidate, this only clears the leader
	}
}

// leaderless reports whether an election could succeed and no voter knows of a leader.
func (m *Member) leaderless() bool {
	for _, id := range m.self.Voters {
		if s, err := m.watched(id); err == nil && s.Leader >= 0 {
			return false
		}
	}
	return len(m.members()) > 0 && m.HasMajority()
}

func (m *Member) takeLostTerm() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	lost := m.lostTerm
	m.lostTerm = 0
	return lost
}

// rank returns the number of voters, other than a lost leader, that may campaign before this one.
func (m *Member) rank(lost int32) (n int) {
	for _, id := range m.self.Voters {
		s, err := m.watched(id)
		canCampaign := len(s.Members) > 0 || lost >= 0 // a leader has sent the configuration
		if err == nil && canCampaign && id < m.self.NodeID && id != lost {
			n++
		}
	}
	return n
}

// takeTurn starts an election, unless this node is faulty or another voter has started one after
// term. With a slow disk, that voter's vote request can take longer than a turn to arrive.
func (m *Member) takeTurn(term uint64) {
	if m.assessment.Load().selfFault {
		return
	}
	for _, id := range m.self.Voters {
		if s, err := m.watched(id); err == nil && id != m.self.NodeID && s.Campaign > term {
			return
		}
	}
	m.campaign.Store(m.raft.CurrentTerm() + 1)
	m.notify()
	m.startElection()
}

// startElection sends raft the message of a leadership transfer, which skips its timers.
func (m *Member) startElection() {
	m.transport.deliver(m.ctx, raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: m.header()},
		RespChan: make(chan raft.RPCResponse, 1),
	})
}

// reportWaiting names the voters that are missing, if any, and returns the time until the next
// report.
func (m *Member) reportWaiting(joined bool) time.Duration {
	var missing, reasons []string
	for _, v := range m.opts.Voters {
		if _, err := m.watched(v.ID); err != nil && v.ID != m.self.NodeID {
			missing = append(missing, fmt.Sprintf("%d@%s", v.ID, v.Listener.Address()))
			reasons = append(reasons, fmt.Sprintf("%d: %v", v.ID, err))
		}
	}
	needs := "a majority"
	if len(m.members()) == 0 {
		needs = "all voters, to form the cluster"
	} else if m.HasMajority() {
		missing = nil // an election is running
	}
	if len(missing) == 0 {
		return firstReport
	}
	attrs := []any{
		slog.String("voters", strings.Join(missing, ",")), slog.String("needs", needs),
		slog.String("why", strings.Join(reasons, "; ")),
	}
	if !joined && len(m.members()) == 0 {
		attrs = append(attrs, slog.String("hint",
			"for a single node, list only itself in controller.quorum.voters"))
	}
	m.opts.Logger.Warn("waiting for the other voters", attrs...)
	return reportInterval
}
