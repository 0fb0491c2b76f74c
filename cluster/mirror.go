package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"

	"oncelog/security"
)

// MirrorSamples is the topic in which a mirror keeps its own state.
const MirrorSamples = "__mirror_samples"

// A MirrorPhase is a stage in the life of a cluster that begins as the copy of another. Each
// follows the previous one.
type MirrorPhase int8

// The phases.
const (
	NoMirror MirrorPhase = iota
	Copying
	Sealing // the leaders truncate their logs
	Promoted
)

// Mirror is the state of a cluster that copies another, or has done so. It is immutable.
type Mirror struct {
	Version  int64       `json:"version"` // counts the changes
	Phase    MirrorPhase `json:"phase"`
	Began    time.Time   `json:"began"`
	SourceID string      `json:"sourceId,omitempty"` // the cluster id; "" before the first contact
	// Access holds the ACLs and quotas that were copied, as Access.Encode returns them. Others are
	// local.
	Access []byte `json:"access,omitempty"`
	// OwnACLs has those ACLs of Access that are local too, in the same encoding. Only the
	// controller sets it.
	OwnACLs []byte `json:"ownAcls,omitempty"`

	// Cuts and FirstProducerID are set from Sealing on.
	Cuts            map[string][]MirrorCut `json:"cuts,omitempty"` // by topic name and partition
	Plan            json.RawMessage        `json:"plan,omitempty"` // opaque to this package
	FirstProducerID int64                  `json:"firstProducerId,omitempty"`
	// CutIDs has the id of each topic in Cuts. The controller sets it; v0.5.0 has not.
	CutIDs map[string]string `json:"cutIds,omitempty"`
}

// CutsOf returns those of a topic. A later topic of the same name has none.
func (m Mirror) CutsOf(t *Topic) []MirrorCut {
	if id, known := m.CutIDs[t.Name]; known && id != protocol.UUID(t.ID).String() {
		return nil
	}
	return m.Cuts[t.Name]
}

// A MirrorCut is where the copied records of a partition end.
type MirrorCut struct {
	End    int64   `json:"end"`
	Commit []int64 `json:"commit,omitempty"` // the producers whose open transactions commit
	Epoch  int32   `json:"epoch"`            // the last mirrored one; the controller sets it
}

// WithoutMirror returns the image of an ordinary cluster, for a repair.
func (im *Image) WithoutMirror() *Image {
	next := *im
	next.mirror = Mirror{}
	return &next
}

// Mirror returns the state of the mirror, which is zero for most clusters.
func (im *Image) Mirror() Mirror { return im.mirror }

// Mirroring reports whether the cluster is a mirror that accepts no writes yet.
func (im *Image) Mirroring() bool {
	return im.mirror.Phase == Copying || im.mirror.Phase == Sealing
}

// FirstProducerID returns the lowest producer id that may be issued. A broker's block may be below
// it, and so hold ids of a mirror's source.
func (im *Image) FirstProducerID() int64 {
	if im.Mirroring() {
		return math.MaxInt64
	}
	return im.mirror.FirstProducerID
}

func (m Mirror) encode(w *writer) {
	data, _ := json.Marshal(m) // The value was decoded from JSON.
	w.plain(keyMirror, func() { w.Text(string(data)) })
}

// IsLocalSetting reports whether a mirror has its own value for a setting of a topic.
func IsLocalSetting(key string) bool {
	return key == minInsyncReplicas || strings.HasSuffix(key, ".throttled.replicas") ||
		strings.HasPrefix(key, "balancer.")
}

// checkNoCut rejects a topic with old leader epochs under a name that the promotion has cut. Its
// replicas would truncate it at those offsets.
func (d *decider) checkNoCut(name string) error {
	if d.im.mirror.Cuts[name] == nil {
		return nil
	}
	return reject(kerr.InvalidRequest, "the promotion of the mirror applies to the name %s for "+
		"ten minutes, and then until all nodes are in sync: wait, or choose another name with --as",
		name)
}

// checkNotMirror rejects a client's change of what a mirror copies.
func (d *decider) checkNotMirror() error {
	if !d.im.Mirroring() {
		return nil
	}
	return reject(kerr.PolicyViolation,
		`This cluster is a mirror. Change its source, or run "oncelog mirror promote".`)
}

// A MirrorChange is the payload of report.OpMirror.
type MirrorChange struct {
	Next Mirror // its version must follow the current one
	// Director is the leader epoch of MirrorSamples. Only a promotion needs it: a later director
	// may have let the logs be compacted beyond their new ends.
	Director int32
	Delete   [][16]byte // topic ids; a change with any has no Topics
	Topics   []MirroredTopic
	Groups   map[string]map[string]string // the complete settings of the groups that differ
	// Leaders are ignored unless they are in sync and active.
	Leaders []MirrorLeader `json:",omitempty"`
	// Renames exclude every other change of topics.
	Renames []MirrorRename `json:",omitempty"`
}

// A MirrorLeader is a node that should lead a partition, because it has a better copy in reserve.
type MirrorLeader struct {
	TopicID     [16]byte
	Index, Node int32
}

// A MirroredTopic is a topic that is missing or differs.
type MirroredTopic struct {
	Name     string
	ID       [16]byte // zero for a local topic
	Epochs   []int32  // the source's leader epoch of each partition
	Replicas int16    // of a new topic; -1 for the default
	// Configs are all its settings. The local ones count only for a new topic.
	Configs map[string]string
}

// ChangeMirror commits a change of the mirror, and returns the reason for each topic that it has
// refused. The image keeps parts of change.
func (c *Controller) ChangeMirror(
	ctx context.Context, change MirrorChange,
) (map[string]string, error) {
	refused := map[string]string{}
	err := c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.changeMirror(&change, refused)
	})
	if err != nil {
		return nil, err
	}
	return refused, nil
}

func (d *decider) changeMirror(c *MirrorChange, refused map[string]string) ([]record, error) {
	old := d.im.mirror
	next := c.Next
	switch {
	case next.Version != old.Version+1, next.Phase < max(old.Phase, Copying),
		next.Phase > min(old.Phase+1, Promoted):
		return nil, reject(kerr.InvalidRequest, "The mirror has changed meanwhile.")
	case old.Phase == NoMirror && d.im.NumTopics()+d.im.NumDeletedTopics() > 0:
		return nil, reject(kerr.InvalidRequest, "A mirror must begin empty.")
	case len(c.Topics) > 0 && len(c.Delete) > 0:
		return nil, reject(kerr.InvalidRequest, "A change may either delete or create topics.")
	case len(c.Renames) > 0 &&
		(next.Phase != Copying || len(c.Topics)+len(c.Delete)+len(c.Leaders) > 0):
		return nil, reject(kerr.InvalidRequest, "A change that renames topics may do no more.")
	}
	next.OwnACLs = d.ownACLsIn(next.Access)
	records, err := d.changeAccess(old.Access, next.Access)
	if err != nil {
		return nil, reject(kerr.InvalidRequest, "%v", err)
	}
	renames, err := d.mirrorRenames(c.Renames)
	if err != nil {
		return nil, err
	}
	records = append(records, renames...)
	for t := range d.im.Topics() {
		if slices.Contains(c.Delete, t.ID) && (old.Phase == Copying || t.Name == MirrorSamples) {
			records = append(records, removeTopicRecord{t.ID})
		}
	}
	if old.Phase == Copying {
		records = append(records, d.mirrorSettings(c, refused)...)
	}
	if old.Phase == Copying && next.Phase == Copying && len(c.Topics)+len(c.Delete) == 0 {
		records = append(records, d.mirrorLeaders(c.Leaders)...)
	}
	if old.Phase == Copying && next.Phase == Sealing {
		if len(c.Delete) > 0 || len(refused) > 0 {
			return nil, reject(kerr.InvalidRequest, "The topics cannot be set up: %v", refused)
		}
		if t := d.im.Topic(MirrorSamples); t == nil ||
			t.Partitions[0].LeaderEpoch != c.Director {
			return nil, reject(kerr.InvalidRequest, "Another node directs the mirror.")
		}
		next.FirstProducerID = max(next.FirstProducerID, d.im.nextProducerID+1)
		records = append(records, producerIDsRecord{-1, -1, next.FirstProducerID})
		records = append(records, d.endMirroredEpochs(next.Cuts)...)
		next.CutIDs = map[string]string{}
		for t := range d.im.Topics() {
			if next.Cuts[t.Name] != nil {
				next.CutIDs[t.Name] = protocol.UUID(t.ID).String()
			}
		}
	}
	old.Version++
	if len(records) == 0 && reflect.DeepEqual(old, next) {
		return nil, nil
	}
	return append(records, next), nil
}

func (d *decider) mirrorLeaders(leaders []MirrorLeader) (records []record) {
	for _, l := range leaders {
		t := d.im.TopicByID(l.TopicID)
		b := d.im.Broker(l.Node)
		if t == nil || uint(l.Index) >= uint(len(t.Partitions)) || b == nil || !b.active() {
			continue
		}
		if p := &t.Partitions[l.Index]; p.Leader != l.Node && slices.Contains(p.ISR, l.Node) {
			records = append(records, partitionChangeRecord{
				topicID: t.ID, index: l.Index, leader: l.Node, recovery: sameRecovery,
			})
		}
	}
	return records
}

// endMirroredEpochs raises the leader epochs of the copied topics, and notes the old epochs in
// cuts.
func (d *decider) endMirroredEpochs(cuts map[string][]MirrorCut) (records []record) {
	for t := range d.im.Topics() {
		for i := 0; i < len(t.Partitions) && t.Name != MirrorSamples; i++ {
			p := &t.Partitions[i]
			if i < len(cuts[t.Name]) {
				cuts[t.Name][i].Epoch = p.LeaderEpoch
			}
			records = append(records, partitionChangeRecord{
				topicID: t.ID, index: int32(i), leader: p.Leader, recovery: sameRecovery,
			})
		}
	}
	return records
}

// mirrorSettings returns the records for the topics and groups of a change.
func (d *decider) mirrorSettings(c *MirrorChange, refused map[string]string) (records []record) {
	growth := d.newGrowth()
	names := map[string]bool{}
	ids := map[[16]byte]bool{}
	for i := range c.Topics {
		t := &c.Topics[i]
		more := []record(nil)
		err := errors.New("another topic has its name or its id")
		if !names[t.Name] && !ids[t.ID] {
			more, err = d.mirrorTopic(t, growth)
			if err != nil {
				more = d.mirrorConfig(t)
			}
		}
		names[t.Name] = true
		ids[t.ID] = true
		if err != nil {
			refused[t.Name] = err.Error()
			if _, message := codeAndMessage(err); message != nil {
				refused[t.Name] = *message
			}
		}
		records = append(records, more...)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Groups)) {
		records = append(records,
			d.replaceConfig(kmsg.ConfigResourceTypeGroupConfig, name, c.Groups[name])...)
	}
	return d.withElections(records)
}

func (d *decider) mirrorTopic(t *MirroredTopic, growth *growth) (records []record, err error) {
	old := d.im.Topic(t.Name)
	if old != d.im.TopicByID(t.ID) {
		return nil, errors.New("another topic has its name or its id")
	}
	var added []Partition
	keys := slices.Sorted(maps.Keys(t.Configs))
	if old == nil {
		req := kmsg.CreateTopicsRequestTopic{
			Topic: t.Name, NumPartitions: int32(len(t.Epochs)), ReplicationFactor: t.Replicas,
		}
		for _, key := range keys {
			req.Configs = append(req.Configs,
				kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(t.Configs[key])})
		}
		if t.ID != [16]byte{} {
			defer func(newID func() [16]byte) { d.newID = newID }(d.newID)
			d.newID = func() [16]byte { return t.ID }
		}
		records, err = d.createTopic(&req, new(kmsg.CreateTopicsResponseTopic), 0, growth)
		if err != nil {
			return nil, err
		}
		added = records[0].(topicRecord).partitions
	} else if err := d.checkTopicValues(keys, nil, t.Configs); err != nil {
		return nil, err
	} else if len(t.Epochs) > len(old.Partitions) {
		rec, err := d.addPartitions(
			&kmsg.CreatePartitionsRequestTopic{Topic: t.Name, Count: int32(len(t.Epochs))})
		if err != nil {
			return nil, err
		}
		records = []record{rec}
		added = rec.(partitionsRecord).partitions
		if err := growth.addPartitions(len(added)); err != nil {
			return nil, err
		}
	}
	if old != nil {
		raised, err := d.regainLead(old, t.Epochs)
		if err != nil {
			return nil, err
		}
		records = append(records, raised...)
		records = append(records,
			d.replaceConfig(kmsg.ConfigResourceTypeTopic, t.Name, t.Configs)...)
	}
	for i, epoch := range t.Epochs[len(t.Epochs)-len(added):] {
		added[i].LeaderEpoch = leadingEpoch(epoch)
	}
	return records, nil
}

// mirrorConfig returns the records for the settings of a topic whose other changes are refused.
// The plan in the same change relies on those settings to keep the topic's records.
func (d *decider) mirrorConfig(t *MirroredTopic) []record {
	old := d.im.Topic(t.Name)
	if old == nil || old.ID != t.ID ||
		d.checkTopicValues(slices.Sorted(maps.Keys(t.Configs)), nil, t.Configs) != nil {
		return nil
	}
	return d.replaceConfig(kmsg.ConfigResourceTypeTopic, t.Name, t.Configs)
}

// replaceConfig returns the records that give a resource these settings, apart from local ones.
func (d *decider) replaceConfig(
	kind kmsg.ConfigResourceType, name string, values map[string]string,
) (records []record) {
	old := d.im.Config(kind, name)
	for _, key := range slices.Sorted(maps.Keys(old)) {
		if _, kept := values[key]; !kept && !IsLocalSetting(key) {
			records = append(records, configRecord{kind, name, key, nil})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if before, had := old[key]; (!had || before != values[key]) && !IsLocalSetting(key) {
			records = append(records, configRecord{kind, name, key, new(values[key])})
		}
	}
	return records
}

// LacksCopiedACL reports whether a mirror's operator has removed an ACL of the source.
func (im *Image) LacksCopiedACL() bool {
	copied, _ := DecodeAccess(im.mirror.Access) // The value was checked when it was stored.
	lacks := func(acl security.ACL) bool { return !im.acls.Contains(acl) }
	return im.mirror.Phase == Copying && slices.ContainsFunc(copied.ACLs, lacks)
}

// changeAccess returns the records that replace one copy of ACLs and quotas with another.
func (d *decider) changeAccess(old, next []byte) (records []record, err error) {
	if bytes.Equal(old, next) && !d.im.LacksCopiedACL() {
		return nil, nil
	}
	was, _ := DecodeAccess(old)
	is, err := DecodeAccess(next)
	if err != nil {
		return nil, err
	}
	records = d.removeCopied(was.ACLs, aclSetOf(next))
	for _, q := range was.Quotas {
		for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
			records = append(records, quotaRecord{q.Entity, key, nil})
		}
	}
	return append(records, is.records()...), is.Check()
}
