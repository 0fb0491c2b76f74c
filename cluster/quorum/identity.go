package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

var identityKey = []byte("voter")

// An identity is what a node stores about itself, beside raft's term and vote.
type identity struct {
	NodeID    int32         `json:"nodeId"`
	Directory protocol.UUID `json:"directory"`
	Voters    []int32       `json:"voters"` // of controller.quorum.voters
	// Origin is the directory of the quorum's first founder. It tells apart two quorums with one
	// cluster id, whose logs raft would mix. It is zero if an earlier release has founded this one.
	Origin protocol.UUID `json:"origin,omitzero"`
}

// listed reports whether the node's settings name it as a voter.
func (id *identity) listed() bool { return slices.Contains(id.Voters, id.NodeID) }

func (id identity) store(s raft.StableStore) error {
	data, _ := json.Marshal(id)
	return s.Set(identityKey, data)
}

// StoredDirectory returns the [Node.Directory] in a node's store, or zero if it has none.
func StoredDirectory(s raft.StableStore) (protocol.UUID, error) {
	var id identity
	data, _ := s.Get(identityKey) // A missing key is an error.
	if len(data) == 0 {
		return id.Directory, nil
	}
	err := json.Unmarshal(data, &id)
	return id.Directory, err
}

// loadIdentity returns the stored identity, or stores a new one.
func loadIdentity(o *Options, voters []int32) (id identity, err error) {
	joined, err := raft.HasExistingState(o.Log, o.Stable, o.Snapshots)
	if err != nil {
		return id, err
	}
	if data, _ := o.Stable.Get(identityKey); len(data) > 0 { // a missing key is an error
		if err := json.Unmarshal(data, &id); err != nil {
			return id, fmt.Errorf("voter identity: %w", err)
		}
	}
	fresh := identity{NodeID: o.NodeID, Directory: protocol.NewUUID(), Voters: voters}
	switch {
	case joined && id.Directory.IsZero():
		if !o.Grown || len(voters) > 1 {
			return id, errSingleNode
		}
	case joined && id.NodeID != o.NodeID:
		return id, fmt.Errorf("it belongs to node %d, but node.id is %d", id.NodeID, o.NodeID)
	case joined:
		return id, nil
	case !id.Directory.IsZero() && id.NodeID == o.NodeID && slices.Equal(id.Voters, voters):
		id.Origin = protocol.UUID{}
		return id, nil
	}
	return fresh, fresh.store(o.Stable)
}

var errSingleNode = errors.New("it belongs to a single node: list only this node in " +
	`controller.quorum.voters, and see "Grow a single node" in cluster-settings.md; ` +
	"or use empty directories")

// checkStored compares the stored identity with the settings, which must not change the voters of
// a static quorum. A single node that has grown becomes the origin.
func (m *Member) checkStored(stored identity) error {
	c := m.config()
	if len(c.nodes) > 0 && c.nodes[0].single && stored.Origin.IsZero() {
		if !m.opts.Grown || len(m.self.Voters) > 1 {
			return errSingleNode
		}
		defer m.parsed.Store(new(configuration))
		return m.join(m.self.Directory)
	}
	fixed := func(id *identity) bool { return id.listed() && len(id.Voters) > 1 }
	if !c.dynamic && (fixed(&stored) || fixed(&m.self)) &&
		!slices.Equal(stored.Voters, m.self.Voters) {
		return fmt.Errorf("its voters are %v, but controller.quorum.voters lists %v: "+
			`restore the setting, and see "Change the voters" in cluster-settings.md`,
			stored.Voters, m.self.Voters)
	}
	if len(c.nodes) > 0 || !stored.Origin.IsZero() {
		return m.join(stored.Origin)
	}
	return nil
}

// join makes this node part of the quorum with the given origin, unless it is part of one. It must
// precede raft's first write.
func (m *Member) join(origin protocol.UUID) error {
	m.joining.Lock()
	defer m.joining.Unlock()
	if m.joined.Load() {
		return nil
	}
	id := m.self
	id.Origin = origin
	err := m.opts.Joining()
	if err == nil && origin != *m.origin.Load() {
		err = id.store(m.opts.Stable)
		m.noteFounding()
	}
	if err == nil {
		m.origin.Store(&origin)
		m.joined.Store(true)
	}
	return err
}
