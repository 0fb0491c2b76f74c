package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// campaignStep separates the turns in which the voters form the quorum or start an election.
	campaignStep = 100 * time.Millisecond

	// A node without a leader logs that after firstReport, and then once per reportInterval.
	firstReport    = 300 * time.Millisecond
	reportInterval = 30 * time.Second
)

// supervise forms the quorum, chooses whom to watch and shortens elections.
func (m *Member) supervise() {
	var form, campaign, report <-chan time.Time
	var contact time.Time   // raft's last contact when the leader was lost
	var term uint64         // the term that has no leader
	lostLeader := int32(-1) // an entry of that one may still have been on its way
	fresh := true           // no leader has been seen and no election started
	joined := false         // a leader has been seen
	late := time.After(startWait)
	for {
		changed := m.Changed()
		m.updatePeers()
		leader := m.Leader()
		if leader >= 0 {
			fresh = false
			joined = true
			report = nil
			m.heardAll.Store(true)
		} else if report == nil {
			report = time.After(firstReport)
		}
		if err := m.refused(); isExpulsion(err) || err != nil && !joined {
			m.fail(err)
			return
		}
		if _, _, ok := m.firstConfiguration(); !ok {
			form = nil
		} else if form == nil {
			form = time.After(m.foundingDelay())
		}
		m.forgetStaleLeader()
		lost := m.takeLostTerm()
		if lost > 0 {
			contact = m.raft.LastContact()
			lostLeader = leader
		}
		if lost > 0 || fresh && m.leaderless() {
			term = cmp.Or(lost, m.raft.CurrentTerm())
			fresh = false
			campaign = time.After(time.Duration(m.rank(leader)) * campaignStep)
		}
		select {
		case <-changed:
		case <-late:
		case <-form:
			m.bootstrap()
		case term = <-m.outranked:
			// The candidate has deposed the leader, perhaps before this node suspected it.
			contact = m.raft.LastContact()
			lostLeader = -1
			campaign = time.After(time.Duration(max(m.rank(-1), 1)) * campaignStep)
		case <-campaign:
			idle := m.raft.LastContact().Equal(contact) // This node has not voted since.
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
// that it cannot follow a majority. Until it knows the voters, all bootstrap servers must refuse.
func (m *Member) refused() error {
	var refusals []error
	if why := m.expulsion(); why != nil {
		return why
	}
	voters := m.Voters()
	for _, id := range voters {
		_, err := m.watched(id)
		if _, ok := errors.AsType[refusal](err); !ok {
			continue
		}
		refusals = append(refusals, fmt.Errorf("refused by voter %d: %w", id, err))
		if id == m.self.NodeID {
			return refusals[len(refusals)-1]
		}
	}
	n := len(voters)
	if n > 0 && n-len(refusals) <= n/2 {
		return refusals[0]
	}
	if n > 0 {
		return nil
	}
	var first error
	for i, c := range m.contactList() {
		if _, ok := errors.AsType[refusal](c.err); ok {
			first = cmp.Or(first, fmt.Errorf("refused by %s: %w", m.opts.Bootstrap[i], c.err))
		} else if c.err != nil || c.incarnation != m.incarnation {
			return nil
		}
	}
	return first
}

// isExpulsion reports whether one node's word that this one must stop is enough. That node has
// proof, such as a committed entry. The voters that this node knows may be gone, or may have
// admitted it before they knew.
func isExpulsion(err error) bool {
	return slices.Contains([]error{ErrRemoved, ErrGivenUp, ErrClone, ErrForked, ErrSecondCluster},
		err)
}

// expulsion returns why this node must stop, or nil.
func (m *Member) expulsion() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.expelled
}

func (m *Member) noteExpulsion(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expelled = why
	m.notifyLocked()
}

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
	for _, id := range m.Voters() {
		if s, err := m.watched(id); err == nil && s.Leader >= 0 {
			return false
		}
	}
	return m.mayLead() && m.HasMajority()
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
	for _, id := range m.config().voters {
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
	if !m.mayLead() {
		if m.openGap() != nil {
			m.passed.Store(term) // the voter that has more may not have noticed the loss
			m.notify()
		}
		return
	}
	for _, id := range m.config().voters {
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
