package groupcoordinator

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/flex"
)

func init() {
	commands["consumer"] = (*harness).consumerHeartbeat
	commands["consumer-describe"] = func(h *harness, a args) {
		to := h.token("describe")
		h.apply(h.m.ConsumerGroupDescribe(to, a.text("g", "g")), to)
	}
	// consumer-join and consumer-sync send a classic member's real formats.
	commands["consumer-join"] = func(h *harness, a args) {
		r := parseJoin(a.text("g", "g"), a)
		s := kmsg.ConsumerMemberMetadata{Version: 1, Topics: a.list("topics")}
		for _, t := range parsePartitions(a["owned"]) {
			owned := kmsg.ConsumerMemberMetadataOwnedPartition(t)
			s.OwnedPartitions = append(s.OwnedPartitions, owned)
		}
		r.Protocols[0].Metadata = s.AppendTo(nil)
		to := h.token(a.text("as", "join"))
		h.apply(h.m.JoinGroup(h.now, to, Client{"c", "/h"}, r), to)
	}
	commands["consumer-sync"] = func(h *harness, a args) {
		r := parseSync(a.text("g", "g"), a)
		for i, given := range r.GroupAssignment {
			encoded := kmsg.ConsumerMemberAssignment{
				Topics:   parsePartitions(string(given.MemberAssignment)),
				UserData: []byte(a["data"]),
			}
			r.GroupAssignment[i].MemberAssignment = encoded.AppendTo(nil)
		}
		to := h.token(a.text("as", "sync"))
		h.apply(h.m.SyncGroup(h.now, to, r), to)
	}
	recordFormats[kindConsumer] = describeConsumerRecord
	groupFormats[kindConsumer] = describeConsumerGroup
	replyFormats = append(replyFormats, describeConsumerReply)
}

// parsePartitions parses "t01+u2", in which topics have one letter and partitions one digit.
func parsePartitions(s string) (topics []kmsg.ConsumerMemberAssignmentTopic) {
	for _, word := range strings.FieldsFunc(s, func(r rune) bool { return r == '+' }) {
		t := kmsg.ConsumerMemberAssignmentTopic{Topic: word[:1]}
		for _, digit := range word[1:] {
			t.Partitions = append(t.Partitions, digit-'0')
		}
		topics = append(topics, t)
	}
	return topics
}

// consumerHeartbeat joins unless it has an epoch. A join owns nothing and has a rebalance timeout.
func (h *harness) consumerHeartbeat(a args) {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version = int16(a.number("v", 1))
	r.Group = a.text("g", "g")
	r.MemberID = a["member"]
	r.MemberEpoch = int32(a.number("epoch", 0))
	r.InstanceID = a.pointer("instance")
	r.SubscribedTopicRegex = a.pointer("regex")
	r.ServerAssignor = a.pointer("assignor")
	if a.pointer("topics") != nil {
		r.SubscribedTopicNames = append([]string{}, a.list("topics")...)
	}
	if r.MemberEpoch == joinEpoch {
		r.RebalanceTimeoutMillis = int32(a.number("rebalance", 10000))
	}
	if r.MemberEpoch == joinEpoch || a.pointer("owned") != nil {
		r.Topics = ownedPartitions{}
	}
	for _, t := range parsePartitions(a["owned"]) {
		r.Topics = append(r.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
			TopicID: fakeTopicID(t.Topic), Partitions: t.Partitions,
		})
	}
	beat := ConsumerHeartbeat{r, Client{"c", "/h"}, func(t string) bool { return t != a["hide"] }}
	if invalid := beat.Check(h.view.Config("").Consumer.Assignors); invalid != nil {
		h.printf("%s <- %s\n", r.MemberID, describeReply(invalid))
		return
	}
	to := h.token(r.MemberID)
	h.apply(h.m.ConsumerGroupHeartbeat(h.now, to, beat), to)
}

// topicLabel returns the letter of an id from fakeTopicID, or the end of another id.
func topicLabel(id [16]byte) string {
	if id == fakeTopicID(string(id[15:])) {
		return string(id[15:])
	}
	return fmt.Sprintf("%x", id[14:])
}

func describeTarget(a assignor.Assignment) string {
	var parts []string
	for _, id := range sortedTopicIDs(a) {
		parts = append(parts, fmt.Sprint(topicLabel(id), a[id]))
	}
	return "{" + strings.Join(parts, " ") + "}"
}

func describeHoldings(h holdings) string {
	var parts []string
	for _, id := range sortedTopicIDs(h) {
		for _, p := range h[id] {
			parts = append(parts, fmt.Sprintf("%s%d@%d", topicLabel(id), p.partition, p.epoch))
		}
	}
	return "{" + strings.Join(parts, " ") + "}"
}

func describeConsumer(mem *consumerMember) string {
	d := &mem.details
	s := fmt.Sprintf("%v timeout %d", d.topics, d.rebalanceTimeoutMillis)
	for _, field := range [][2]string{
		{"regex", d.regex}, {"instance", stringOrEmpty(mem.instanceID)},
		{"rack", stringOrEmpty(d.rackID)}, {"assignor", stringOrEmpty(d.assignor)},
	} {
		if field[1] != "" {
			s += " " + field[0] + " " + field[1]
		}
	}
	if d.classic() {
		s += fmt.Sprintf(" classic %v session %d",
			protocolNames(d.protocols), d.sessionTimeoutMillis)
	}
	return s
}

func describeConsumerProgress(p consumerProgress) string {
	state := map[int8]string{0: "stable", 1: "unrevoked", 2: "unreleased"}[p.state]
	s := fmt.Sprintf("epoch %d after %d %s %s",
		p.epoch, p.previousEpoch, state, describeHoldings(p.current.assigned))
	if len(p.current.revoking) > 0 {
		s += " revoking " + describeHoldings(p.current.revoking)
	}
	return s
}

// replayAlone returns a group that has replayed only one record.
func replayAlone(keyType int16, group, name string, value []byte) *consumerGroup {
	g := newConsumerGroup(&New(0, 0, Options{}).groupTable, group)
	g.replay(keyType, name, &flex.Reader{Src: value})
	return g
}

func describeConsumerRecord(keyType int16, name string, value []byte) string {
	g := replayAlone(keyType, "", name, value)
	switch keyType {
	case 3:
		return fmt.Sprintf("group epoch %d hash %04x", g.epoch, uint16(g.hash))
	case 5:
		return "member " + describeConsumer(g.members[name])
	case 6:
		return "target epoch " + strconv.Itoa(int(g.targetEpoch))
	case 7:
		return "target " + describeTarget(g.targets[name].Assignment)
	case 8:
		return describeConsumerProgress(g.members[name].progress)
	default:
		return fmt.Sprint("matches ", g.resolved[name].topics)
	}
}

func describeConsumerGroup(group modernGroup) string {
	g := group.(*consumerGroup)
	b := new(strings.Builder)
	fmt.Fprintf(b, "  %s epoch %d hash %04x target %d at %d topics %v\n", g.stateName(), g.epoch,
		uint16(g.hash), g.targetEpoch, max(g.targetTime-millis(startTime), -1), g.topics())
	for _, mem := range g.sortedMembers() {
		fmt.Fprintf(b, "  %s: %s; %s; target %s\n", mem.id, describeConsumer(mem),
			describeConsumerProgress(mem.progress), describeTarget(g.targets[mem.id].Assignment))
	}
	for _, regex := range sortedKeys(g.resolved) {
		fmt.Fprintf(b, "  %s matches %v\n", regex, g.resolved[regex].topics)
	}
	return b.String()
}

func describeConsumerReply(reply any) string {
	switch r := reply.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.ErrorCode != 0 {
			return errorName(r.ErrorCode) + ": " + stringOrEmpty(r.ErrorMessage)
		}
		s := fmt.Sprintf("%s epoch %d every %d",
			*r.MemberID, r.MemberEpoch, r.HeartbeatIntervalMillis)
		if r.Assignment == nil {
			return s
		}
		a := assignor.Assignment{}
		for _, t := range r.Assignment.Topics {
			a[t.TopicID] = t.Partitions
		}
		return s + " " + describeTarget(a)
	case *kmsg.ConsumerGroupDescribeResponseGroup:
		return fmt.Sprintf("%s %s epochs %d/%d assignor %s, %d members", errorName(r.ErrorCode),
			r.State, r.Epoch, r.AssignmentEpoch, r.AssignorName, len(r.Members))
	}
	return ""
}

// consumerRoundTrip decodes a consumer group's record and encodes it again.
func consumerRoundTrip(keyType int16, key, value []byte) (againKey, againValue []byte) {
	r := flex.Reader{Src: key[2:]}
	id := r.KeyString()
	name := r.KeyString()
	g := replayAlone(keyType, id, name, value[2:])
	again := g.epochRecord(g.epoch, g.hash)
	mem := g.members[name]
	switch keyType {
	case 5:
		again = g.memberRecord(name, mem.instanceID, mem.details)
	case 6:
		again = g.targetEpochRecord(g.targetEpoch, g.targetTime)
	case 7:
		again = g.targetRecord(name, g.targets[name])
	case 8:
		again = g.progressRecord(name, mem.progress)
	case keyConsumerRegex:
		again = g.regexRecord(name, g.resolved[name])
	}
	return again.Key, again.Value
}
