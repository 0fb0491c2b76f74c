package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

var identityKey = []byte("voter")

// An identity is what a voter stores about itself, beside raft's term and vote.
type identity struct {
	NodeID    int32         `json:"nodeId"`
	Directory protocol.UUID `json:"directory"`
	Voters    []int32       `json:"voters"`
}

// loadIdentity returns the stored identity, or stores a new one. The settings may differ from it
// only until the node has joined a quorum.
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
	switch {
	case id.Directory.IsZero() && joined:
		return id, errSingleNode
	case id.NodeID == o.NodeID && slices.Equal(id.Voters, voters):
		return id, nil
	case !joined:
		id = identity{o.NodeID, protocol.NewUUID(), voters}
		data, _ := json.Marshal(id)
		return id, o.Stable.Set(identityKey, data)
	case id.NodeID != o.NodeID:
		return id, fmt.Errorf("it belongs to node %d, but node.id is %d", id.NodeID, o.NodeID)
	}
	return id, fmt.Errorf("its voters are %v, but controller.quorum.voters lists %v: "+
		"the voters of a cluster cannot change", id.Voters, voters)
}

var errSingleNode = errors.New("it belongs to a single node, which cannot become a cluster: " +
	"list only this node in controller.quorum.voters, or use empty directories")

func serverID(nodeID int32) raft.ServerID { return raft.ServerID(strconv.Itoa(int(nodeID))) }

func address(nodeID int32, directory protocol.UUID) raft.ServerAddress {
	return raft.ServerAddress(fmt.Sprintf("%d/%s", nodeID, directory))
}

// parseAddress reverses address. ok is false for the address of a single voter.
func parseAddress(a raft.ServerAddress) (nodeID int32, directory protocol.UUID, ok bool) {
	before, after, _ := strings.Cut(string(a), "/")
	id, err := strconv.ParseInt(before, 10, 32)
	if err == nil {
		directory, err = protocol.ParseUUID(after)
	}
	return int32(id), directory, err == nil
}

// IsCluster reports whether a configuration was written by a [Member].
func IsCluster(c raft.Configuration) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool {
		_, _, ok := parseAddress(s.Address)
		return ok
	})
}
