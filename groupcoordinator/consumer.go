package groupcoordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
)

// The states of a member of a consumer group.
const (
	consumerStable     = 0 // has its target
	consumerUnrevoked  = 1 // must give up partitions before its epoch advances
	consumerUnreleased = 2 // waits for partitions that others still hold
)

// consumerGroup is a group of the consumer protocol (KIP-848). During a migration it also has
// members of the classic protocol.
//
// Invariant: a member receives a partition only while no other member holds it.
type consumerGroup struct {
	memberSet[consumerDetails, consumerCurrent, assignor.Target]

	// Hard state.
	resolved map[string]resolvedRegex // by expression

	// Indexes of the members.
	names, regexes   counts[string] // subscribers
	assignors        counts[string]
	holders          counts[partitionID] // assigned, or pending revocation
	classicMembers   int
	classicProtocols counts[string]

	// Soft state.
	lookups map[string]*regexLookup // by expression
}

type consumerMember = modernMember[consumerDetails, consumerCurrent]

// consumerDetails is what a member reports about itself.
type consumerDetails struct {
	rackID                 *string
	clientID, clientHost   string
	topics                 []string // sorted and distinct
	regex                  string   // "" for none
	rebalanceTimeoutMillis int32
	assignor               *string

	// A member of the classic protocol has at least one protocol. Others have neither field.
	protocols            []groupProtocol
	sessionTimeoutMillis int32
}

func (d *consumerDetails) classic() bool { return len(d.protocols) > 0 }

func (d *consumerDetails) equal(o *consumerDetails) bool {
	return equalPointees(d.rackID, o.rackID) && equalPointees(d.assignor, o.assignor) &&
		d.clientID == o.clientID && d.clientHost == o.clientHost && d.regex == o.regex &&
		d.rebalanceTimeoutMillis == o.rebalanceTimeoutMillis &&
		d.sessionTimeoutMillis == o.sessionTimeoutMillis &&
		slices.Equal(d.topics, o.topics) && sameProtocols(d.protocols, o.protocols)
}

// consumerCurrent holds the partitions of a member.
type consumerCurrent struct{ assigned, revoking holdings }

type partitionID struct {
	topic     [16]byte
	partition int32
}

func newConsumerGroup(t *groupTable, id string) *consumerGroup {
	g := &consumerGroup{
		resolved: map[string]resolvedRegex{}, lookups: map[string]*regexLookup{},
		names: counts[string]{}, regexes: counts[string]{}, assignors: counts[string]{},
		holders: counts[partitionID]{}, classicProtocols: counts[string]{},
	}
	g.memberSet = newMemberSet(t, id, &consumerTypes, g)
	return g
}

func (g *consumerGroup) index(mem *consumerMember, delta int) {
	d := &mem.details
	countSubscription(g.names, g.regexes, d, delta)
	if d.assignor != nil {
		g.assignors.add(*d.assignor, delta)
	}
	if d.classic() {
		g.classicMembers += delta
	}
	for _, name := range protocolNames(d.protocols) {
		g.classicProtocols.add(name, delta)
	}
	for _, h := range [...]holdings{mem.current.assigned, mem.current.revoking} {
		for id, partitions := range h {
			for _, p := range partitions {
				g.holders.add(partitionID{id, p.partition}, delta)
			}
		}
	}
}

func countSubscription(names, regexes counts[string], d *consumerDetails, delta int) {
	for _, name := range d.topics {
		names.add(name, delta)
	}
	if d.regex != "" {
		regexes.add(d.regex, delta)
	}
}

// topics returns the sorted names of the subscribed topics, whether or not they exist.
func (g *consumerGroup) topics() []string { return topicsOf(g.names, g.regexes, g.resolved) }

func topicsOf(names, regexes counts[string], resolved map[string]resolvedRegex) []string {
	all := slices.Collect(maps.Keys(names))
	for regex := range regexes {
		all = append(all, resolved[regex].topics...)
	}
	return sortedSet(all)
}

// subscriptionRecords returns the records that follow those of changed members, whose details are
// before and after. They delete the expressions that are no longer used. They raise the group epoch
// if bump is set.
func (g *consumerGroup) subscriptionRecords(
	v View, before, after []*consumerDetails, bump bool,
) (records []coordinator.KeyValue) {
	names := maps.Clone(g.names)
	regexes := maps.Clone(g.regexes)
	for _, d := range after {
		countSubscription(names, regexes, d, 1)
	}
	for _, d := range before {
		countSubscription(names, regexes, d, -1)
		if d.regex != "" && regexes[d.regex] == 0 {
			records = append(records, g.tombstone(keyConsumerRegex, d.regex))
		}
	}
	if bump {
		records = append(records, g.bumpRecord(v, topicsOf(names, regexes, g.resolved)))
	}
	return records
}

// bumpRecord returns the record that raises the epoch of a group that subscribes to topics.
func (g *consumerGroup) bumpRecord(v View, topics []string) coordinator.KeyValue {
	g.env.metrics.consumerRebalanced()
	return g.epochRecord(g.epoch+1, g.env.hashes.metadataHash(v, topics))
}

// subscribes reports whether a member subscribes to an existing topic.
func (g *consumerGroup) subscribes(v View, d *consumerDetails, id [16]byte) bool {
	t, ok := v.TopicByID(id)
	return ok && (inSorted(d.topics, t.Name) || inSorted(g.resolved[d.regex].topics, t.Name))
}

func inSorted[T int32 | string](list []T, v T) bool {
	_, found := slices.BinarySearch(list, v)
	return found
}

func (g *consumerGroup) subscribedTo(topic string) bool {
	for regex := range g.regexes {
		if inSorted(g.resolved[regex].topics, topic) {
			return true
		}
	}
	return g.names[topic] > 0
}

func (g *consumerGroup) recover(now time.Time) {
	v := g.env.view()
	for _, mem := range g.sortedMembers() {
		g.renewSession(now, v, mem)
		if len(mem.current.revoking) > 0 {
			g.startRebalanceTimer(now, mem)
		}
	}
}

func (g *consumerGroup) renewSession(now time.Time, v View, mem *consumerMember) {
	timeout := mem.details.sessionTimeoutMillis
	if !mem.details.classic() {
		timeout = v.Config(g.id).Consumer.SessionTimeoutMs
	}
	g.env.timers.start(&mem.session, now, int64(timeout))
}

func (g *consumerGroup) startRebalanceTimer(now time.Time, mem *consumerMember) {
	g.env.timers.start(&mem.rebalance, now, int64(mem.details.rebalanceTimeoutMillis))
}

func (g *consumerGroup) evict(now time.Time, mem *consumerMember) coordinator.Output {
	return g.remove(now, coordinator.Token{}, []*consumerMember{mem}, done)
}

// remove removes distinct members and then runs next. If only classic members remain, the group
// may become a classic group.
func (g *consumerGroup) remove(
	now time.Time, to coordinator.Token, leaving []*consumerMember, next coordinator.Step,
) coordinator.Output {
	v := g.env.view()
	if d := g.planDowngrade(now, v, leaving); d != nil {
		return d.run(now, to, next)
	}
	var records []coordinator.KeyValue
	var before []*consumerDetails
	for _, mem := range leaving {
		records = append(records, g.memberTombstones(mem.id)...)
		before = append(before, &mem.details)
	}
	records = append(records, g.subscriptionRecords(v, before, nil, true)...)
	if len(leaving) == len(g.members) {
		records = append(records, g.targetEpochRecord(g.epoch+1, 0))
	}
	return writeThen(now, to, records, next)
}

func (g *consumerGroup) checkCommit(from committer) (commitFence, *kerr.Error) {
	stale := kerr.StaleMemberEpoch
	if mem := g.members[from.memberID]; mem != nil && mem.details.classic() {
		stale = kerr.IllegalGeneration
		from.supportsGroupNotFound = true // any version will do
	}
	mem, err := g.checkCommitter(from)
	if err == kerr.StaleMemberEpoch {
		err = stale
	}
	if mem == nil {
		return nil, err
	}
	return func(_ string, id [16]byte, partition int32) *kerr.Error {
		p, ok := mem.current.assigned.find(id, partition)
		if !ok {
			p, ok = mem.current.revoking.find(id, partition)
		}
		if !ok || from.generation < p.epoch {
			return stale
		}
		return nil
	}, nil
}

func (g *consumerGroup) checkFetch(memberID string, epoch int32) *kerr.Error {
	err := g.memberSet.checkFetch(memberID, epoch)
	if err == kerr.StaleMemberEpoch && g.members[memberID].details.classic() {
		return kerr.IllegalGeneration
	}
	return err
}
