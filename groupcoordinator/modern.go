package groupcoordinator

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/internal/flex"
	"oncelog/protocol/report"
)

// modernGroup is a consumer, share or streams group, as the operations that apply to all groups see
// it. Its offsets stay in the enclosing group.
type modernGroup interface {
	// replay applies a record of the group's kind. name is the second string of the key, if the
	// type has one. value is nil for a tombstone, and otherwise starts after the version. The
	// caller checks it for errors.
	replay(keyType int16, name string, value *flex.Reader)
	// recover starts the timers after a load.
	recover(now time.Time)
	// timers returns all timers of the group and its members.
	timers() []*timer

	// report adds the members to r, whose time is set.
	report(r *report.Group)

	empty() bool
	stateName() string
	// subscribedTo reports whether a topic's offsets are in use, so that they can neither expire
	// nor be deleted.
	subscribedTo(topic string) bool
	// checkCommit checks the sender of a commit. If it returns a fence, every partition must also
	// pass that.
	checkCommit(from committer) (commitFence, *kerr.Error)
	// checkFetch checks a sender of OffsetFetch that names a member or an epoch.
	checkFetch(memberID string, epoch int32) *kerr.Error
	// tombstones returns the records that delete the group, but not its offsets.
	tombstones() []coordinator.KeyValue
}

// commitFence checks one partition of a commit with an old member epoch (KIP-1251).
type commitFence func(topic string, id [16]byte, partition int32) *kerr.Error

// String returns the group type, as ListGroups reports it.
func (k kind) String() string { return [...]string{"classic", "consumer", "share", "streams"}[k] }

// modernKey describes a key type of a modern group.
type modernKey struct {
	kind  kind
	named bool // a member id or a regular expression follows the group id
	root  bool // its tombstone deletes the group
}

// modernKeys lists the key types that Kafka 4.4 reads.
var modernKeys = map[int16]modernKey{
	3:  {kind: kindConsumer, root: true},
	4:  {kind: kindConsumer},
	5:  {kind: kindConsumer, named: true},
	6:  {kind: kindConsumer},
	7:  {kind: kindConsumer, named: true},
	8:  {kind: kindConsumer, named: true},
	16: {kind: kindConsumer, named: true},
	10: {kind: kindShare, named: true},
	11: {kind: kindShare, root: true},
	12: {kind: kindShare},
	13: {kind: kindShare, named: true},
	14: {kind: kindShare, named: true},
	15: {kind: kindShare},
	17: {kind: kindStreams, root: true},
	19: {kind: kindStreams, named: true},
	20: {kind: kindStreams},
	21: {kind: kindStreams, named: true},
	22: {kind: kindStreams, named: true},
	23: {kind: kindStreams},
}

// replayModern applies a record of a modern group. Compaction may have removed any earlier record.
// So every value creates its group, in place of one of another kind, and a tombstone for something
// absent has no effect.
func (t *groupTable) replayModern(typ int16, k modernKey, r coordinator.Record) error {
	key := flex.Reader{Src: r.Key[2:]}
	id := key.KeyString()
	name := ""
	if k.named {
		name = key.KeyString()
	}
	if key.Err != nil {
		return fmt.Errorf("key of type %d: %w: %w", typ, key.Err, errRecord)
	}
	g := t.groups[id]
	if r.Value == nil {
		switch {
		case g == nil || g.kind != k.kind:
		case k.root:
			t.setKind(g, kindClassic)
			t.removeIfUnused(g)
		default:
			g.modern.replay(typ, name, nil)
		}
		return nil
	}
	value := &flex.Reader{Src: r.Value}
	if version := value.Int16(); version != 0 {
		return fmt.Errorf("value of type %d and version %d: %w", typ, version, errRecord)
	}
	if g == nil {
		g = t.addGroup(id)
	}
	t.setKind(g, k.kind)
	g.modern.replay(typ, name, value)
	if value.Err != nil {
		return fmt.Errorf("value of type %d: %w: %w", typ, value.Err, errRecord)
	}
	return nil
}

// setKind changes the protocol of g. It discards everything but the offsets.
func (t *groupTable) setKind(g *group, k kind) {
	if g.kind == k {
		return
	}
	g.stopTimers()
	g.kind = k
	g.modern = nil
	g.classic = classic{groupBase: &g.groupBase, since: noTimestamp}
	switch k {
	case kindConsumer:
		g.modern = newConsumerGroup(t, g.id)
	case kindShare:
		g.modern = newShareGroup(t, g.id)
	case kindStreams:
		g.modern = newStreamsGroup(t, g.id)
	}
}

// findModern returns the group with the given id if it has type G.
func findModern[G modernGroup](groups groupMap, id string) (found G, ok bool) {
	if g := groups[id]; g != nil {
		found, ok = g.modern.(G)
	}
	return found, ok
}

// claimID checks that a join may create a group of kind k, which does not exist yet. It returns the
// records that must precede the group's first ones. A consumer or streams group replaces an empty
// classic group and keeps its offsets.
func (m *Machine) claimID(now time.Time, id string, k kind) ([]coordinator.KeyValue, *refusal) {
	switch g := m.groups[id]; {
	case g == nil && !m.hasRoom(id):
		return nil, refuse(kerr.PolicyViolation, "The broker has reached max.groups.")
	case g == nil:
		m.sweeper.arm(now)
		return nil, nil
	case g.kind == kindClassic && g.state == stateEmpty && k != kindShare:
		return []coordinator.KeyValue{groupTombstone(id)}, nil
	}
	return nil, wrongKind(id, k)
}

// refusal is an error code with the message for the client.
type refusal struct {
	code    *kerr.Error
	message string
}

func (r *refusal) Error() string { return r.message }
func (r *refusal) Unwrap() error { return r.code }

func refuse(code *kerr.Error, format string, args ...any) *refusal {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

func wrongKind(id string, k kind) *refusal {
	return refuse(kerr.GroupIDNotFound, "Group %s is not a %v group.", id, k)
}

// notFound explains why there is no group of kind k with the given id.
func (m *Machine) notFound(id string, k kind) *refusal {
	if m.groups[id] != nil {
		return wrongKind(id, k)
	}
	return refuse(kerr.GroupIDNotFound, "Group %s not found.", id)
}

// blank reports whether s is empty after Java's String.trim.
func blank(s string) bool { return trimJava(s) == "" }

func trimJava(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// modernRecord returns a record of a modern group. name is ignored unless the type has one. write
// writes the value after its version, including the tagged fields. If it is nil, the record is a
// tombstone.
func modernRecord(t int16, group, name string, write func(*flex.Writer)) coordinator.KeyValue {
	w := flex.Writer{Buf: make([]byte, 0, 6+len(group)+len(name)+128)}
	w.Int16(t)
	w.KeyString(group)
	if modernKeys[t].named {
		w.KeyString(name)
	}
	n := len(w.Buf)
	if write == nil {
		return coordinator.KeyValue{Key: w.Buf}
	}
	w.Int16(0)
	write(&w)
	return coordinator.KeyValue{Key: w.Buf[:n:n], Value: w.Buf[n:]}
}

// writeThen appends records atomically and then runs next, which sees them replayed. If the append
// fails, to receives the error instead. An operation is a chain of such writes, and each must leave
// a valid state, because a crash may lose the later ones.
func writeThen(
	now time.Time, to coordinator.Token, records []coordinator.KeyValue, next coordinator.Step,
) coordinator.Output {
	if len(records) == 0 {
		return next(now)
	}
	return coordinator.Output{
		Batch:  coordinator.Batch{Records: records},
		Next:   []coordinator.Step{next},
		Failed: func(err error) []coordinator.Reply { return to.Fail(err).Replies },
	}
}

// writeAllThen is like writeThen, but splits the records into batches of about maxBatchBytes.
func writeAllThen(
	now time.Time, to coordinator.Token, records []coordinator.KeyValue, next coordinator.Step,
) coordinator.Output {
	n := 0
	size := 0
	for n < len(records) && (n == 0 || size+recordSize(records[n]) <= maxBatchBytes) {
		size += recordSize(records[n])
		n++
	}
	if n == len(records) {
		return writeThen(now, to, records, next)
	}
	return writeThen(now, to, records[:n], func(now time.Time) coordinator.Output {
		return writeAllThen(now, to, records[n:], next)
	})
}

// replyWith returns the step that ends a chain with a reply.
func replyWith(to coordinator.Token, v any) coordinator.Step {
	return func(time.Time) coordinator.Output { return to.Reply(v) }
}

// done is the step that ends a chain without a caller.
func done(time.Time) coordinator.Output { return coordinator.Output{} }
