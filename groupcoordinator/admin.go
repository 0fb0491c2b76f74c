package groupcoordinator

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// stateDead is the state reported for a group that does not exist.
const stateDead = "Dead"

// DescribeGroup replies with the *kmsg.DescribeGroupsResponseGroup of a classic group.
func (m *Machine) DescribeGroup(to coordinator.Token, id string, version int16) coordinator.Output {
	return to.Reply(m.describe(id, version))
}

func (m *Machine) describe(id string, version int16) *kmsg.DescribeGroupsResponseGroup {
	row := new(kmsg.NewDescribeGroupsResponseGroup())
	row.Group = id
	g := m.groups[id]
	if g == nil || g.kind != kindClassic {
		row.State = stateDead
		if version >= 6 {
			row.ErrorCode = kerr.GroupIDNotFound.Code
			message := "Group " + id + " not found."
			if g != nil {
				message = "Group " + id + " is not a classic group."
			}
			row.ErrorMessage = &message
		}
		return row
	}
	row.State = g.state.String()
	row.ProtocolType = g.protocolType
	if g.state == stateStable {
		row.Protocol = stringOrEmpty(g.protocol)
	}
	row.Members = make([]kmsg.DescribeGroupsResponseGroupMember, len(g.order))
	for i, mem := range g.order {
		d := &row.Members[i]
		d.MemberID = mem.id
		d.InstanceID = mem.instanceID
		d.ClientID = mem.clientID
		d.ClientHost = mem.clientHost
		d.MemberAssignment = mem.assignment
		d.ProtocolMetadata = []byte{}
		if g.state == stateStable {
			d.ProtocolMetadata = mem.metadata(g.protocol)
		}
	}
	return row
}

// ListGroups replies with the groups that match both filters, as a []kmsg.ListGroupsResponseGroup
// sorted by id. An empty filter matches all groups.
func (m *Machine) ListGroups(to coordinator.Token, states, types []string) coordinator.Output {
	rows := []kmsg.ListGroupsResponseGroup{}
	stateMatches := map[string]bool{}
	typeMatches := map[string]bool{}
	for _, id := range sortedKeys(m.groups) {
		g := m.groups[id]
		row := kmsg.NewListGroupsResponseGroup()
		row.Group = id
		row.GroupState = g.stateName()
		row.GroupType = g.kind.String()
		row.ProtocolType = g.protocolType
		if g.modern != nil {
			row.ProtocolType = row.GroupType
		}
		// Kafka trims states, not types.
		isState := func(s string) bool { return equalFoldASCII(trimJava(s), row.GroupState) }
		isType := func(s string) bool { return equalFoldASCII(s, row.GroupType) }
		if matches(stateMatches, row.GroupState, states, isState) &&
			matches(typeMatches, row.GroupType, types, isType) {
			rows = append(rows, row)
		}
	}
	return to.Reply(rows)
}

// matches reports whether name passes a filter. It caches the result in known, because a filter may
// be long.
func matches(known map[string]bool, name string, filter []string, is func(string) bool) bool {
	result, ok := known[name]
	if !ok {
		result = len(filter) == 0 || slices.ContainsFunc(filter, is)
		known[name] = result
	}
	return result
}

func (g *group) stateName() string {
	if g.modern != nil {
		return g.modern.stateName()
	}
	return g.state.String()
}

// empty reports whether the group has no members.
func (g *group) empty() bool {
	if g.modern != nil {
		return g.modern.empty()
	}
	return g.state == stateEmpty
}

// tombstones returns the records that delete the group once it has no offsets.
func (g *group) tombstones() []coordinator.KeyValue {
	if g.modern != nil {
		return g.modern.tombstones()
	}
	return []coordinator.KeyValue{groupTombstone(g.id)}
}

// equalFoldASCII reports whether s equals the ASCII string name, ignoring case. Comparing the
// lengths rules out Unicode folding.
func equalFoldASCII(s, name string) bool {
	return len(s) == len(name) && strings.EqualFold(s, name)
}

// DeleteGroup deletes an empty group and its offsets, and replies with a
// *kmsg.DeleteGroupsResponseGroup. It also deletes pending offsets, which a later commit marker
// does not restore.
func (m *Machine) DeleteGroup(to coordinator.Token, id string) coordinator.Output {
	row := new(kmsg.NewDeleteGroupsResponseGroup())
	row.Group = id
	if err := m.checkDelete(id); err != nil {
		row.ErrorCode = err.Code
		return to.Reply(row)
	}
	if g, ok := findModern[*shareGroup](m.groups, id); ok && g.hasState() {
		again := func(time.Time) coordinator.Output { return m.DeleteGroup(to, id) }
		return g.deleteWithState(to, again)
	}
	records := m.groups[id].offsetTombstones(func(string) bool { return true }, nil)
	m.metrics.deleted(len(records))
	return appendInBatches(append(records, m.groups[id].tombstones()...), to, row)
}

func (m *Machine) checkDelete(id string) *kerr.Error {
	g := m.groups[id]
	switch {
	case g == nil:
		return kerr.GroupIDNotFound
	case !g.empty():
		return kerr.NonEmptyGroup
	}
	return nil
}

// Summary maps every state name to the number of groups in that state, of all types.
type Summary map[string]int

// Summarize replies with a Summary.
func (m *Machine) Summarize(to coordinator.Token) coordinator.Output {
	s := Summary{}
	for st := stateEmpty; st <= stateStable; st++ {
		s[st.String()] = 0
	}
	s["Assigning"] = 0
	s["Reconciling"] = 0
	s["NotReady"] = 0
	for _, g := range m.groups {
		s[g.stateName()]++
	}
	return to.Reply(s)
}
