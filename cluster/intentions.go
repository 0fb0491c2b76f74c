package cluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"oncelog/cluster/quorum"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// maxRetired bounds the disks that stay refused. The oldest is forgotten first.
const maxRetired = 500

// intentions is what operators have asked of the cluster, so that a new controller continues it. It
// is small and changes rarely, so one record replaces all of it. Its slices are immutable.
type intentions struct {
	Nodes       []nodeState         `json:"nodes,omitempty"` // sorted by id
	Retired     []retiredDisk       `json:"retired,omitempty"`
	Invitations []report.Invitation `json:"invitations,omitempty"`
	Reassigned  time.Time           `json:"reassigned,omitzero"` // last by an operator
	// Raised means that the cluster-wide min.insync.replicas has been raised; see minimum.go.
	Raised bool   `json:"raised,omitempty"`
	Drill  *drill `json:"drill,omitempty"`
}

// A nodeState describes a node that is not simply a member.
type nodeState struct {
	ID    int32  `json:"id"`
	State string `json:"state"` // as in package report
	// Voters is their number when a voter was told to leave. It is the target of a cluster that is
	// not managed.
	Voters int `json:"voters,omitempty"`
	// Holding is set from the time that a live broker is told to leave until it has checked its
	// tiered segments. It needs quorum.HistoryLevel.
	Holding bool `json:"holding,omitempty"`

	// Of a node that joins. Since is kept if it is removed meanwhile.
	Address    string    `json:"address,omitempty"`
	Invitation string    `json:"invitation,omitempty"`
	Controller bool      `json:"controller,omitempty"`
	Since      time.Time `json:"since,omitzero"`
}

func (n nodeState) leaves() bool {
	return n.State == report.NodeDraining || n.State == report.NodeRemoving
}

// unknownDisk is the retired directory of a node that was removed between its admission and its
// first start. If that node enters the quorum, the controller retires its real directory instead.
// No node is refused by its id alone: an old image would also refuse a successor with that id.
var unknownDisk = protocol.UUID{15: 1}

// A retiredDisk is a node that was removed or replaced. A new disk may take its id.
type retiredDisk struct {
	ID        int32         `json:"id"`
	Directory protocol.UUID `json:"directory"` // of its identity in the quorum
}

func (in intentions) encode(w *writer) {
	data, _ := json.Marshal(in) // its times come from the clock or from JSON
	w.plain(keyIntentions, func() { w.Text(string(data)) })
}

// readJSON decodes a record that is JSON. An unknown field is that of a later release.
func readJSON[T any](r *reader, what string) (rec T) {
	d := json.NewDecoder(bytes.NewReader([]byte(r.Text())))
	d.DisallowUnknownFields()
	if err := d.Decode(&rec); err != nil {
		r.failNewer(what, err)
	}
	return rec
}

// node returns the state of a node, which is "" for most.
func (in intentions) node(id int32) nodeState {
	if i := slices.IndexFunc(in.Nodes, func(n nodeState) bool { return n.ID == id }); i >= 0 {
		return in.Nodes[i]
	}
	return nodeState{ID: id}
}

// with returns in with the state of one node replaced.
func (in intentions) with(n nodeState) intentions {
	in.Nodes = slices.DeleteFunc(slices.Clone(in.Nodes), func(o nodeState) bool {
		return o.ID == n.ID
	})
	if n.State != "" {
		in.Nodes = append(in.Nodes, n)
	}
	slices.SortFunc(in.Nodes, func(a, b nodeState) int { return cmp.Compare(a.ID, b.ID) })
	return in
}

// retire returns in without a node, whose disk is refused from then on. directory may be zero.
func (in intentions) retire(id int32, directory protocol.UUID) intentions {
	kept := in.Retired[max(0, len(in.Retired)+1-maxRetired):]
	in.Retired = append(slices.Clip(kept), retiredDisk{id, directory})
	return in.with(nodeState{ID: id})
}

// retired reports whether a node of the quorum has been removed.
func (im *Image) retired(n quorum.Node) bool {
	return im.retiredDirectory(n.Directory()) || im.RemovedBeforeStart(n.ID)
}

func (im *Image) retiredDirectory(directory protocol.UUID) bool {
	return !directory.IsZero() && slices.ContainsFunc(im.intentions.Retired,
		func(r retiredDisk) bool { return r.Directory == directory })
}

// RemovedBeforeStart reports whether the last node that was admitted with an id was removed before
// it entered the quorum. The image must be current.
func (im *Image) RemovedBeforeStart(id int32) bool {
	// A controller of an earlier build admits a successor without changing the entry.
	return slices.Contains(im.intentions.Retired, retiredDisk{id, unknownDisk}) &&
		im.Broker(id) == nil && im.intentions.node(id).State != report.NodeJoining
}

// identify returns in with the unknownDisk of a node replaced by its directory among the members,
// or by zero if it is none of them.
func (in intentions) identify(id int32, members []quorum.Node) intentions {
	i := slices.Index(in.Retired, retiredDisk{id, unknownDisk})
	if i < 0 {
		return in
	}
	in.Retired = slices.Clone(in.Retired)
	in.Retired[i] = retiredDisk{ID: id}
	if j := slices.IndexFunc(members, func(n quorum.Node) bool { return n.ID == id }); j >= 0 {
		in.Retired[i].Directory = members[j].Directory()
	}
	return in
}

// pending reports whether a node may need the manager, apart from the balancer.
func (in intentions) pending() bool {
	return len(in.Nodes) > 0 || slices.ContainsFunc(in.Retired,
		func(r retiredDisk) bool { return r.Directory == unknownDisk })
}

// Drains reports whether the replicas of any node are meant to move away.
func (im *Image) Drains() bool { return slices.ContainsFunc(im.intentions.Nodes, nodeState.leaves) }

// Leaves reports whether a node is being drained or removed.
func (im *Image) Leaves(id int32) bool { return im.intentions.node(id).leaves() }

// closed reports whether a broker gets no new replicas.
func (im *Image) closed(b *Broker) bool {
	n := im.intentions.node(b.ID)
	return b.cordoned() || n.leaves() || n.State == report.NodeCordoned
}

// Invitation returns the invitation with an id, even if it is no longer valid, or nil.
func (im *Image) Invitation(id string) *report.Invitation {
	for i, inv := range im.intentions.Invitations {
		if inv.ID == id {
			return &im.intentions.Invitations[i]
		}
	}
	return nil
}

// intend returns the records that replace the intentions.
func (d *decider) intend(in intentions) ([]record, error) {
	level, err := d.requireManagedLevel()
	return append(level, in), err
}
