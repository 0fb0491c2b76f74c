package quorum

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// maxNodes bounds raft's configuration, and the callers that wait for admission to it.
const maxNodes = 200

// A Node is an entry of raft's configuration. One that does not vote is an observer.
type Node struct {
	ID    int32
	Voter bool
	// DirectoryID is the one in the meta.properties of its metadata directory. It is zero until the
	// node has reported it, and for the voters of a static quorum.
	DirectoryID protocol.UUID
	// Address is that of its controller listener, or "".
	Address string

	directory protocol.UUID // of its identity
	single    bool          // raft's address is still that of a single node
	described bool          // raft's address includes DirectoryID and Address
}

// Directory returns the random id that the node stores with its votes.
func (n Node) Directory() protocol.UUID { return n.directory }

func serverID(nodeID int32) raft.ServerID { return raft.ServerID(strconv.Itoa(int(nodeID))) }

func address(nodeID int32, directory protocol.UUID) raft.ServerAddress {
	return raft.ServerAddress(fmt.Sprintf("%d/%s", nodeID, directory))
}

func (n Node) raftAddress() raft.ServerAddress {
	a := address(n.ID, n.directory)
	if n.described {
		a += raft.ServerAddress(fmt.Sprintf("/%s/%s", n.DirectoryID, n.Address))
	}
	return a
}

// parseAddress reverses raftAddress. ok is false for a single node's address, which is its id.
func parseAddress(a raft.ServerAddress) (n Node, ok bool) {
	parts := strings.SplitN(string(a), "/", 4)
	id, err := strconv.ParseInt(parts[0], 10, 32)
	n.ID = int32(id)
	if err != nil || len(parts) < 2 {
		return n, false
	}
	n.described = len(parts) == 4
	if n.described {
		n.DirectoryID, _ = protocol.ParseUUID(parts[2])
		n.Address = parts[3]
	}
	n.directory, err = protocol.ParseUUID(parts[1])
	return n, err == nil
}

// validAddress reports whether a node may announce the address, which may be empty.
func validAddress(a string) bool {
	const maxLength = 255 + len("[]:65535")
	host, port, err := net.SplitHostPort(a)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return a == "" || err == nil && len(a) <= maxLength &&
		!strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r > '~' })
}

// IsCluster reports whether a configuration was written by a [Member].
func IsCluster(c raft.Configuration) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool {
		_, ok := parseAddress(s.Address)
		return ok
	})
}

// A configuration is raft's, parsed. It is immutable, and empty until this node has joined.
type configuration struct {
	servers           []raft.Server
	nodes             []Node // sorted by ID
	voters, observers []int32
	dynamic           bool // a voter is described, so the settings no longer choose the voters
}

// parseConfiguration parses servers. A single node's entry gets the directory origin.
func parseConfiguration(servers []raft.Server, origin protocol.UUID) *configuration {
	c := &configuration{servers: servers}
	for _, s := range servers {
		n, ok := parseAddress(s.Address)
		n.Voter = s.Suffrage == raft.Voter
		if !ok {
			n.directory = origin
			n.single = true
		}
		c.nodes = append(c.nodes, n)
	}
	slices.SortFunc(c.nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	for _, n := range c.nodes {
		if n.Voter {
			c.voters = append(c.voters, n.ID)
			c.dynamic = c.dynamic || n.described
		} else {
			c.observers = append(c.observers, n.ID)
		}
	}
	return c
}

func (c *configuration) node(id int32) (Node, bool) {
	i, ok := slices.BinarySearchFunc(c.nodes, id,
		func(n Node, id int32) int { return cmp.Compare(n.ID, id) })
	if !ok {
		return Node{}, false
	}
	return c.nodes[i], true
}

// config returns raft's latest configuration, which may not be committed.
func (m *Member) config() *configuration {
	servers := m.raft.GetConfiguration().Configuration().Servers
	c := m.parsed.Load()
	if len(servers) != len(c.servers) || len(servers) > 0 && &servers[0] != &c.servers[0] {
		c = parseConfiguration(servers, *m.origin.Load())
		m.parsed.Store(c)
	}
	return c
}

// votes reports whether this node is a voter. Raft would compare only the node id, and a node that
// replays the log passes configurations in which its id belongs to another disk.
func (m *Member) votes() bool {
	n, _ := m.config().node(m.self.NodeID)
	return n.Voter && n.directory == m.self.Directory
}

// canLead reports whether this node is a voter that the others can follow. They need its controller
// listener.
func (m *Member) canLead() bool {
	return m.votes() && (m.opts.Address != "" || len(m.config().voters) == 1)
}

// mayLead reports whether this node may campaign now; see history.go. A closing node may hold a
// configuration that guardedLog has given up on.
func (m *Member) mayLead() bool {
	return m.ctx.Err() == nil && m.canLead() && m.hasHeardAll() && m.expulsion() == nil &&
		!m.isBehind() && m.awaitedVoter() < 0
}

// Dynamic reports whether the voters change by request (KIP-853), and not with the settings.
func (m *Member) Dynamic() bool { return m.config().dynamic }

// Voters returns the ids of the voters in order. In a static quorum, that includes one that waits
// for its replacement. The caller must not modify them.
func (m *Member) Voters() []int32 {
	c := m.config()
	if len(c.voters) == 0 || !c.dynamic && m.self.listed() {
		return m.self.Voters
	}
	return c.voters
}

// Nodes returns the voters and the observers, sorted by id, with the addresses that this node uses.
func (m *Member) Nodes() []Node {
	c := m.config()
	voters := m.Voters()
	nodes := slices.Clone(c.nodes)
	for _, id := range voters {
		if _, ok := c.node(id); !ok {
			nodes = append(nodes, Node{ID: id, Voter: true})
		}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	for i := range nodes {
		nodes[i].Address = m.Address(nodes[i].ID)
	}
	return nodes
}
