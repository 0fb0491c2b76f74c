package quorum

import "oncelog/protocol"

// A status describes the node that sends it.
type status struct {
	identity
	Incarnation protocol.UUID `json:"incarnation"` // of the process
	ClusterID   string        `json:"clusterId"`   // empty until it is known
	Leader      int32         `json:"leader"`      // -1 if none is known
	// Members are the voters in raft's configuration. There are none before the node has joined.
	Members map[int32]protocol.UUID `json:"members"`
	Refusal string                  `json:"refusal,omitempty"`
	Pulse   *pulse                  `json:"pulse,omitempty"` // nil from earlier releases
	// Campaign is the last term for which it has taken its turn. It is sent before that is stored.
	Campaign uint64 `json:"campaign,omitempty"`

	// Releases before level 1 send none of the other fields. Most are explained in Options.
	Level          int16            `json:"level,omitempty"`
	Retry          bool             `json:"retry,omitempty"` // the refusal will pass
	Dynamic        bool             `json:"dynamic,omitempty"`
	Addresses      map[int32]string `json:"addresses,omitempty"` // of the Members
	Founders       []int32          `json:"founders,omitempty"`  // until it has joined
	Address        string           `json:"address,omitempty"`
	BrokerAddress  string           `json:"brokerAddress,omitempty"`
	DirectoryID    protocol.UUID    `json:"directoryId,omitzero"`
	ControllerOnly bool             `json:"controllerOnly,omitempty"`
	AutoJoin       bool             `json:"autoJoin,omitempty"`
	End            *Position        `json:"end,omitempty"`

	// Releases up to v0.5.0 send none of the fields below. Most are explained in remembered.
	// Passed is the last term whose leader it has lost, and for which it was too far behind to
	// campaign.
	Passed   uint64    `json:"passed,omitempty"`
	Applied  entryID   `json:"applied,omitzero"`
	Gap      *gap      `json:"gap,omitempty"`
	WentBack bool      `json:"wentBack,omitempty"`
	GivenUp  []givenUp `json:"givenUp,omitempty"`
	Disputes []Dispute `json:"disputes,omitempty"`
	// Checking means that its broker may yet find its logs to be an old copy.
	Checking bool `json:"checking,omitempty"`
	// These describe the other end of a handshake.
	Seen  *sighting `json:"seen,omitempty"`
	Lacks bool      `json:"lacks,omitempty"` // the entry that it has applied
	// InUse means that the node is refused because its directory seems in use.
	InUse bool `json:"inUse,omitempty"`
}

// joined reports whether the node belongs to a quorum.
func (s *status) joined() bool { return len(s.Members) > 0 || !s.Origin.IsZero() }

// offers reports whether the node can be reached only through the streams that it offers.
func (s *status) offers() bool { return s.Level > 0 && s.Address == "" }

// rivals reports whether s is another process than running, which may be zero.
func (s *status) rivals(running *status) bool {
	return !running.Incarnation.IsZero() && running.Incarnation != s.Incarnation && s.Level > 0 &&
		running.Level > 0
}

func (m *Member) status() status {
	o := &m.opts
	c := m.config()
	r := m.memory.get()
	s := status{
		identity: m.self, Incarnation: m.incarnation, ClusterID: o.ClusterID(), Leader: m.Leader(),
		Members: map[int32]protocol.UUID{}, Pulse: m.assessment.Load().pulse,
		Campaign: m.campaign.Load(), Level: SecurityLevel, Dynamic: c.dynamic || o.Dynamic(),
		Addresses: map[int32]string{}, Address: o.Address, DirectoryID: o.DirectoryID(),
		ControllerOnly: o.ControllerOnly, AutoJoin: m.autoJoin.Load(),
		BrokerAddress: o.BrokerAddress, Applied: r.Applied, Gap: m.openGap(), WentBack: r.WentBack,
		Passed: m.passed.Load(), GivenUp: r.GivenUp, Disputes: m.ownDisputes(),
		Checking: !o.ControllerOnly && !m.checked.Load(),
	}
	s.Origin = *m.origin.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range c.nodes {
		if n.Voter {
			s.Members[n.ID] = n.directory
			s.Addresses[n.ID] = m.claimedAddressLocked(n.ID)
		}
	}
	if len(c.nodes) == 0 {
		s.Founders = m.founders
	}
	return s
}
