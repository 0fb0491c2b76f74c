package groupcoordinator

import (
	"slices"
	"strings"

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
		d.MemberID, d.InstanceID = mem.id, mem.instanceID
		d.ClientID, d.ClientHost = mem.clientID, mem.clientHost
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
	isClassic := func(s string) bool { return equalFoldASCII(s, "classic") }
	if len(types) > 0 && !slices.ContainsFunc(types, isClassic) {
		return to.Reply(rows)
	}
	var wanted [stateStable + 1]bool
	for _, s := range states {
		// Kafka trims states, not types.
		s = strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
		for st := range wanted {
			wanted[st] = wanted[st] || equalFoldASCII(s, state(st).String())
		}
	}
	for _, id := range m.groupIDs() {
		g := m.groups[id]
		if g.kind != kindClassic || len(states) > 0 && !wanted[g.state] {
			continue
		}
		row := kmsg.NewListGroupsResponseGroup()
		row.Group = id
		row.ProtocolType = g.protocolType
		row.GroupState = g.state.String()
		row.GroupType = "classic"
		rows = append(rows, row)
	}
	return to.Reply(rows)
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
	records := m.groups[id].offsetTombstones(func(string) bool { return true }, [16]byte{})
	m.metrics.deleted(len(records))
	return appendInBatches(append(records, groupTombstone(id)), to, row)
}

func (m *Machine) checkDelete(id string) *kerr.Error {
	g := m.groups[id]
	switch {
	case g == nil:
		return kerr.GroupIDNotFound
	case g.kind != kindClassic || g.state != stateEmpty:
		return kerr.NonEmptyGroup
	}
	return nil
}

// Summary maps every state name to the number of classic groups in that state.
type Summary map[string]int

// Summarize replies with a Summary.
func (m *Machine) Summarize(to coordinator.Token) coordinator.Output {
	s := Summary{}
	for st := stateEmpty; st <= stateStable; st++ {
		s[st.String()] = 0
	}
	for _, g := range m.groups {
		if g.kind == kindClassic {
			s[g.state.String()]++
		}
	}
	return to.Reply(s)
}
