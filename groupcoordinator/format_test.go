package groupcoordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// hardState formats the hard state of m.
func (h *harness) hardState(m *Machine) string {
	var b strings.Builder
	for _, id := range sortedKeys(m.groups) {
		g := m.groups[id]
		fmt.Fprintf(&b, "group %q kind %d\n", id, g.kind)
		if format := groupFormats[g.kind]; format != nil {
			b.WriteString(format(g.modern))
		}
		if g.stored != nil {
			fmt.Fprintf(&b, "  stored %s\n", describeStored(g.stored))
		}
		for _, topic := range sortedKeys(g.offsets) {
			for _, p := range sortedKeys(g.offsets[topic]) {
				c := g.offsets[topic][p]
				fmt.Fprintf(&b, "  %s-%d %s\n", topic, p, c.describe())
			}
		}
		for _, producer := range sortedKeys(g.pending) {
			var rows []string
			for tp, c := range g.pending[producer] {
				rows = append(rows, fmt.Sprintf("  pending of %d: %s-%d %s\n",
					producer, tp.topic, tp.partition, c.describe()))
			}
			slices.Sort(rows)
			b.WriteString(strings.Join(rows, ""))
		}
	}
	return b.String()
}

func (c *commit) describe() string {
	s := fmt.Sprintf("offset %d epoch %d metadata %q at %d record %d",
		c.offset, c.leaderEpoch, c.metadata, c.commitTime-millis(startTime), c.recordOffset)
	if c.expireTime != noTimestamp {
		s += fmt.Sprintf(" until %d", c.expireTime-millis(startTime))
	}
	if c.topicID != [16]byte{} {
		s += fmt.Sprintf(" id %x", c.topicID[15:])
	}
	return s
}

func describeStored(s *storedGroup) string {
	var b strings.Builder
	fmt.Fprintf(&b, "type %q generation %d protocol %s leader %s since %d", s.protocolType,
		s.generation, quoted(s.protocol), quoted(s.leader), s.since-millis(startTime))
	for _, n := range s.members {
		fmt.Fprintf(&b, " [%s instance %s client %s%s timeouts %d/%d %s -> %q]",
			n.id, quoted(n.instanceID), n.clientID, n.clientHost,
			n.sessionTimeoutMillis, n.rebalanceTimeoutMillis,
			describeSubscription(n.subscription), n.assignment)
	}
	return b.String()
}

func describeSubscription(blob []byte) string {
	if topics, ok := subscribedTopics(blob); ok {
		return "(" + strings.Join(topics, "+") + ")"
	}
	return fmt.Sprintf("%q", blob)
}

func quoted(s *string) string {
	if s == nil {
		return "null"
	}
	return fmt.Sprintf("%q", *s)
}

func describeRecord(r coordinator.Record) string {
	if r.IsMarker {
		verb := "abort"
		if r.Marker.Commit {
			verb = "commit"
		}
		return fmt.Sprintf("%s marker of producer %d epoch %d", verb, r.ProducerID, r.ProducerEpoch)
	}
	within := ""
	if r.Transactional {
		within = fmt.Sprintf(" of producer %d epoch %d", r.ProducerID, r.ProducerEpoch)
	}
	t, _ := keyType(r.Key)
	if t == keyOffsetCommit {
		k, _ := decodeOffsetKey(r.Key)
		key := fmt.Sprintf("offset %s %s-%d%s", k.Group, k.Topic, k.Partition, within)
		if r.Value == nil {
			return key + " tombstone"
		}
		c, _ := decodeCommit(r.Value, 0)
		return fmt.Sprintf("%s v%d %s", key, r.Value[1], c.describe())
	}
	if _, ok := modernKeys[t]; ok {
		return describeModernRecord(t, r)
	}
	id, _ := groupOfKey(r.Key)
	if r.Value == nil {
		return fmt.Sprintf("group %s tombstone", id)
	}
	s, _ := decodeGroup(r.Value)
	return fmt.Sprintf("group %s v%d %s", id, r.Value[1], describeStored(s))
}

// describeReply formats the relevant fields of a reply.
func describeReply(v any) string {
	for _, format := range replyFormats {
		if s := format(v); s != "" {
			return s
		}
	}
	var b strings.Builder
	switch r := v.(type) {
	case nil:
		return "done"
	case *kmsg.JoinGroupResponse:
		fmt.Fprintf(&b, "join %s generation %d member %s",
			errorName(r.ErrorCode), r.Generation, r.MemberID)
		if r.ErrorCode == 0 {
			fmt.Fprintf(&b, " type %s protocol %s leader %s",
				quoted(r.ProtocolType), quoted(r.Protocol), r.LeaderID)
		}
		if r.SkipAssignment {
			b.WriteString(" skip")
		}
		for _, n := range r.Members {
			fmt.Fprintf(&b, " [%s %s %s]",
				n.MemberID, quoted(n.InstanceID), describeSubscription(n.ProtocolMetadata))
		}
	case *kmsg.SyncGroupResponse:
		fmt.Fprintf(&b, "sync %s", errorName(r.ErrorCode))
		if r.ErrorCode == 0 {
			fmt.Fprintf(&b, " type %s protocol %s assignment %q",
				quoted(r.ProtocolType), quoted(r.Protocol), r.MemberAssignment)
		}
	case *kmsg.HeartbeatResponse:
		fmt.Fprintf(&b, "heartbeat %s", errorName(r.ErrorCode))
	case *kmsg.LeaveGroupResponse:
		fmt.Fprintf(&b, "leave %s", errorName(r.ErrorCode))
		for _, n := range r.Members {
			fmt.Fprintf(&b, " [%q %s %s]", n.MemberID, quoted(n.InstanceID), errorName(n.ErrorCode))
		}
	default:
		return describeOffsetsOrAdminReply(v)
	}
	return b.String()
}

func describeOffsetsOrAdminReply(v any) string {
	var b strings.Builder
	switch r := v.(type) {
	case *kmsg.OffsetCommitResponse:
		b.WriteString("commit")
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				fmt.Fprintf(&b, " %s-%d %s", t.Topic, p.Partition, errorName(p.ErrorCode))
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		b.WriteString("commit")
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				fmt.Fprintf(&b, " %s-%d %s", t.Topic, p.Partition, errorName(p.ErrorCode))
			}
		}
	case *kmsg.OffsetFetchResponseGroup:
		fmt.Fprintf(&b, "fetch %s", errorName(r.ErrorCode))
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				fmt.Fprintf(&b, " %s-%d: %s %d/%d %s", t.Topic, p.Partition, errorName(p.ErrorCode),
					p.Offset, p.LeaderEpoch, quoted(p.Metadata))
			}
		}
	case *kmsg.OffsetDeleteResponse:
		fmt.Fprintf(&b, "delete %s", errorName(r.ErrorCode))
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				fmt.Fprintf(&b, " %s-%d %s", t.Topic, p.Partition, errorName(p.ErrorCode))
			}
		}
	case *kmsg.DeleteGroupsResponseGroup:
		fmt.Fprintf(&b, "delete %s", errorName(r.ErrorCode))
	case *kmsg.DescribeGroupsResponseGroup:
		fmt.Fprintf(&b, "%s %s message %s type %q protocol %q",
			errorName(r.ErrorCode), r.State, quoted(r.ErrorMessage), r.ProtocolType, r.Protocol)
		for _, n := range r.Members {
			fmt.Fprintf(&b, "\n  [%s %s %s%s %q -> %q]", n.MemberID, quoted(n.InstanceID),
				n.ClientID, n.ClientHost, n.ProtocolMetadata, n.MemberAssignment)
		}
	case []kmsg.ListGroupsResponseGroup:
		for _, g := range r {
			fmt.Fprintf(&b, "[%s %q %s %s]", g.Group, g.ProtocolType, g.GroupState, g.GroupType)
		}
	default:
		fmt.Fprintf(&b, "%+v", r)
	}
	return b.String()
}

// softState formats the soft state of the machine.
func (h *harness) softState() string {
	var b strings.Builder
	for _, id := range sortedKeys(h.m.groups) {
		g := h.m.groups[id]
		fmt.Fprintf(&b, "group %s %v generation %d type %q protocol %s leader %s since %d\n",
			id, g.state, g.generation, g.protocolType, quoted(g.protocol), g.leader,
			g.since-millis(startTime))
		for _, id := range sortedKeys(g.pendingJoin) {
			fmt.Fprintf(&b, "  expected %s until %d\n",
				id, millis(g.pendingJoin[id].Deadline())-millis(startTime))
		}
		for _, n := range g.order {
			fmt.Fprintf(&b, "  member %s instance %s", n.id, quoted(n.instanceID))
			for _, p := range n.protocols {
				fmt.Fprintf(&b, " %s%s", p.name, describeSubscription(p.metadata))
			}
			fmt.Fprintf(&b, " assignment %q", n.assignment)
			for what, is := range map[string]bool{
				" joining": n.joinParked(), " syncing": n.syncParked(),
			} {
				if is {
					b.WriteString(what)
				}
			}
			if n.syncExpected {
				b.WriteString(" owes a sync")
			}
			if n.session.Running() {
				fmt.Fprintf(&b, " until %d", millis(n.session.Deadline())-millis(startTime))
			}
			b.WriteString("\n")
		}
		if g.joinTimer.Running() {
			fmt.Fprintf(&b, "  join phase until %d\n",
				millis(g.joinTimer.Deadline())-millis(startTime))
		}
		if g.syncTimer.Running() {
			fmt.Fprintf(&b, "  syncs until %d\n", millis(g.syncTimer.Deadline())-millis(startTime))
		}
	}
	return b.String()
}

func errorName(code int16) string {
	if err := kerr.TypedErrorForCode(code); err != nil {
		return err.Message
	}
	return "ok"
}
