package groupcoordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/flex"
)

// shareTypes holds the key types of a share group's membership.
var shareTypes = recordTypes{
	kind: kindShare, member: 10, epoch: 11, targetEpoch: 12, target: 13, current: 14,
}

// keyShareTopics is the key type of the record that lists the partitions with state.
const keyShareTopics = 15

// shareGroup is a share group (KIP-932). Its members may share partitions, so each takes its target
// at once. It has no offsets: the share coordinators hold the state of its partitions, and the
// group only records which partitions have state.
type shareGroup struct {
	memberSet[shareDetails, assignor.Assignment, assignor.Assignment]

	// Hard state.
	subscribers counts[string] // by topic name
	topics      shareTopics

	// Soft state.
	//
	// complete is the version of the last view for which no state is missing, or -1.
	complete int64
	// covered reports whether the target is known to include all initialized partitions.
	covered bool
	// stateEpoch is the highest group epoch with which state may have been initialized.
	stateEpoch int32
	busy       bool               // a stateChange is running
	waiting    []coordinator.Step // operations to repeat when it ends
}

type shareMember = modernMember[shareDetails, assignor.Assignment]

// shareDetails is what a member of a share group reports about itself.
type shareDetails struct {
	rack   *string
	client Client
	topics []string // sorted and distinct
}

func newShareGroup(t *groupTable, id string) *shareGroup {
	g := &shareGroup{subscribers: counts[string]{}, complete: -1}
	g.memberSet = newMemberSet(t, id, &shareTypes, g)
	return g
}

func (g *shareGroup) replay(keyType int16, name string, r *flex.Reader) {
	switch keyType {
	case keyShareTopics:
		g.topics = readShareTopics(r)
		g.complete = -1
		g.covered = false
	case shareTypes.member:
		g.complete = -1
	}
	g.memberSet.replay(keyType, name, r)
}

func (g *shareGroup) recover(now time.Time) {
	g.stateEpoch = g.epoch
	for _, mem := range g.sortedMembers() {
		timeout := g.env.view().Config(g.id).Share.SessionTimeoutMs
		g.env.timers.start(&mem.session, now, int64(timeout))
	}
}

func (g *shareGroup) stateName() string {
	if g.empty() {
		return "Empty"
	}
	return "Stable"
}

func (g *shareGroup) subscribedTo(topic string) bool { return g.subscribers[topic] > 0 }

func (g *shareGroup) checkCommit(committer) (commitFence, *kerr.Error) {
	return nil, kerr.GroupIDNotFound
}

func (g *shareGroup) tombstones() []coordinator.KeyValue {
	return []coordinator.KeyValue{
		g.tombstone(shareTypes.targetEpoch, ""),
		g.tombstone(keyShareTopics, ""),
		g.tombstone(shareTypes.epoch, ""),
	}
}

func (g *shareGroup) index(mem *shareMember, delta int) {
	for _, name := range mem.details.topics {
		g.subscribers.add(name, delta)
	}
}

// subscribed returns the sorted names of the group's topics.
func (g *shareGroup) subscribed() []string { return sortedKeys(g.subscribers) }

// subscribedAfter is like subscribed, for the group in which one member has changed its topics.
func (g *shareGroup) subscribedAfter(before, after []string) []string {
	all := maps.Clone(g.subscribers)
	for _, name := range before {
		all.add(name, -1)
	}
	for _, name := range after {
		all.add(name, 1)
	}
	return sortedKeys(all)
}

func (g *shareGroup) epochRecord(epoch int32, hash int64) coordinator.KeyValue {
	return modernRecord(shareTypes.epoch, g.id, "", func(w *flex.Writer) {
		w.Int32(epoch)
		w.Int64(hash)
		w.Tags()
	})
}

func (*shareGroup) readEpoch(r *flex.Reader) (hash int64) {
	hash = r.Int64()
	r.Tags(nil)
	return hash
}

func (*shareGroup) readDetails(r *flex.Reader) (*string, shareDetails) {
	d := shareDetails{rack: r.Optional(), client: Client{ID: r.Text(), Host: r.Text()}}
	d.topics = sortedSet(flex.ReadList(r.Count(1), r.Text))
	r.Tags(nil)
	return nil, d
}

func (*shareGroup) writeDetails(w *flex.Writer, _ *string, d shareDetails) {
	w.Optional(d.rack)
	w.Text(d.client.ID)
	w.Text(d.client.Host)
	flex.WriteList(w, d.topics, w.Text)
	w.Tags()
}

func (g *shareGroup) readCurrent(r *flex.Reader) assignor.Assignment { return g.readTarget(r) }

func (g *shareGroup) writeCurrent(w *flex.Writer, a assignor.Assignment) { g.writeTarget(w, a) }

func (*shareGroup) readTarget(r *flex.Reader) assignor.Assignment {
	return readTarget(r).Assignment
}

func (*shareGroup) writeTarget(w *flex.Writer, a assignor.Assignment) {
	writeTarget(w, assignor.Target{Assignment: a})
}

// shareGroupDescribe replies with the *kmsg.ShareGroupDescribeResponseGroup of a share group.
func (m *Machine) shareGroupDescribe(to coordinator.Token, id string) coordinator.Output {
	row := new(kmsg.NewShareGroupDescribeResponseGroup())
	row.GroupID = id
	g, ok := findModern[*shareGroup](m.groups, id)
	if !ok {
		why := m.notFound(id, kindShare)
		row.ErrorCode = why.code.Code
		row.ErrorMessage = &why.message
		return to.Reply(row)
	}
	row.GroupState = g.stateName()
	row.Assignor = "simple"
	row.GroupEpoch = g.epoch
	row.AssignmentEpoch = g.targetEpoch
	v := m.view()
	for _, mem := range g.sortedMembers() {
		d := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: mem.id, MemberEpoch: mem.epoch, RackID: mem.details.rack,
			ClientID: mem.details.client.ID, ClientHost: mem.details.client.Host,
			SubscribedTopicNames: slices.Clip(mem.details.topics),
		}
		for _, topic := range sortedTopicIDs(mem.current) {
			if t, ok := v.TopicByID(topic); ok {
				d.Assignment.TopicPartitions = append(d.Assignment.TopicPartitions,
					kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
						TopicID: topic, Topic: t.Name, Partitions: mem.current[topic],
					})
			}
		}
		row.Members = append(row.Members, d)
	}
	return to.Reply(row)
}
