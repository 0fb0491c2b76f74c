package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol/report"
)

const (
	maxInvitations = 100
	// invitationMemory is how long after its expiry a token is still refused with the reason.
	invitationMemory = 7 * 24 * time.Hour
	// joinTimeout is how long an id stays reserved for a node that does not start.
	joinTimeout = time.Hour
)

// invite stores an invitation, and makes the cluster managed unless its settings say otherwise.
func (d *decider) invite(inv report.Invitation) ([]record, error) {
	in := d.im.intentions
	switch {
	case d.im.Invitation(inv.ID) != nil:
		return nil, nil
	case inv.ID == "" || len(inv.ID) > 32 || len(inv.Verifier) > 128 || inv.Uses < 1:
		return nil, reject(kerr.InvalidRequest, "The invitation is malformed.")
	case !inv.Expires.After(d.now):
		return nil, reject(kerr.InvalidRequest, "The invitation would have expired: check the "+
			"clocks, since the controller's reads %s.", d.now.UTC().Format(time.RFC3339))
	}
	full := len(in.Invitations) >= maxInvitations
	in.Invitations = append(slices.DeleteFunc(slices.Clone(in.Invitations),
		func(old report.Invitation) bool {
			return d.now.Sub(old.Expires) > invitationMemory ||
				full && d.checkInvitation(&old) != nil
		}), inv)
	if len(in.Invitations) > maxInvitations {
		return nil, reject(kerr.PolicyViolation,
			"There are %d valid invitations: revoke one.", maxInvitations)
	}
	records, err := d.intend(in)
	if !d.im.dynamic() {
		records = append(records, featureRecord{KRaftVersion, 1})
	}
	if cfg := d.broker(); !cfg.IsSet(balancerEnable) {
		records = append(records, clusterSetting(balancerEnable, "true"))
	}
	if cfg := d.broker(); !cfg.IsSet(balancerFactor) {
		records = append(records, clusterSetting(balancerFactor, strconv.Itoa(safeFactor)))
	}
	return records, err
}

// changeInvitation returns the intentions after a change of one invitation.
func (in intentions) changeInvitation(id string, change func(*report.Invitation)) intentions {
	in.Invitations = slices.Clone(in.Invitations)
	for i := range in.Invitations {
		if in.Invitations[i].ID == id {
			change(&in.Invitations[i])
		}
	}
	return in
}

func (d *decider) revoke(id string) ([]record, error) {
	if d.im.Invitation(id) == nil {
		return nil, reject(kerr.InvalidRequest, "There is no invitation %.40q.", id)
	}
	return d.intend(d.im.intentions.changeInvitation(id,
		func(inv *report.Invitation) { inv.Revoked = true }))
}

// revokeInvitations returns the record that revokes all invitations, or none if there are none.
func (im *Image) revokeInvitations() []record {
	in := im.intentions
	if in.Invitations == nil {
		return nil
	}
	for _, inv := range in.Invitations {
		in = in.changeInvitation(inv.ID, func(inv *report.Invitation) { inv.Revoked = true })
	}
	return []record{in}
}

// checkInvitation returns why inv, which may be nil, admits no further node.
func (d *decider) checkInvitation(inv *report.Invitation) error {
	return checkInvitation(inv, d.now)
}

// CheckInvitation returns why the invitation with an id admits no further node, or nil.
func (im *Image) CheckInvitation(id string, now time.Time) error {
	if _, message := codeAndMessage(checkInvitation(im.Invitation(id), now)); message != nil {
		return errors.New(*message)
	}
	return nil
}

func checkInvitation(inv *report.Invitation, now time.Time) error {
	why := "is unknown"
	switch {
	case inv == nil:
	case inv.Revoked:
		why = "has been revoked"
	case !now.Before(inv.Expires):
		why = "expired at " + inv.Expires.UTC().Format(time.RFC3339)
	case inv.Uses == 0:
		why = "has been used"
	default:
		return nil
	}
	return reject(kerr.InvalidRequest, `the token %s: get a new one with "oncelog invite"`, why)
}

// admit reserves an id for a node that joins. Without an invitation, the sender has accepted a
// standing token. A node that asks again before it has started gets the same id.
func (d *decider) admit(a Admission) (id int32, records []record, err error) {
	in := d.im.intentions
	inv := d.im.Invitation(a.Invitation.ID)
	earlier := slices.IndexFunc(in.Nodes, func(n nodeState) bool {
		return n.State == report.NodeJoining && n.Address == a.Address &&
			(a.Node < 0 || a.Node == n.ID)
	})
	if earlier >= 0 && d.repeats(a, in.Nodes[earlier]) {
		return in.Nodes[earlier].ID, nil, nil
	}
	if a.Invitation.ID != "" {
		if err := d.checkInvitation(inv); err != nil {
			return 0, nil, err
		}
		in = in.changeInvitation(inv.ID, func(inv *report.Invitation) { inv.Uses-- })
	}
	switch {
	case a.Rekey:
		records, err = d.rekey(in, a)
		return a.Node, records, err
	case earlier >= 0:
		id = in.Nodes[earlier].ID
	default:
		id, in, records, err = d.chooseID(in, a)
	}
	if err != nil {
		return 0, nil, err
	}
	first, err := d.intend(in.identify(id, d.members()).with(nodeState{
		ID: id, State: report.NodeJoining, Address: a.Address, Invitation: a.Invitation.ID,
		Controller: a.Controller, Since: d.now.UTC().Truncate(time.Second),
	}))
	if !d.im.dynamic() {
		first = append(first, featureRecord{KRaftVersion, 1})
	}
	pinned, pinErr := d.pin(id, a.Key)
	return id, slices.Concat(first, records, pinned), cmp.Or(err, pinErr)
}

// repeats reports whether an admission is the one that has made a node join. A used token admits no
// other key.
func (d *decider) repeats(a Admission, n nodeState) bool {
	inv := d.im.Invitation(a.Invitation.ID)
	return n.Invitation == a.Invitation.ID && (d.im.security == nil || d.isPinned(n.ID, a.Key)) &&
		(inv == nil || !inv.Revoked && d.now.Before(inv.Expires))
}

func (d *decider) isPinned(id int32, key *NodeKey) bool {
	login := d.im.Security().Node(id)
	return login != nil && key != nil && bytes.Equal(login.Keys[0].Public, key.Public)
}

// chooseID returns the id of a node that joins, with the changes that free it.
func (d *decider) chooseID(
	in intentions, a Admission,
) (id int32, _ intentions, records []record, err error) {
	known := d.nodeIDs()
	id = a.Node
	switch {
	case len(known) >= 2*maxInvitations:
		err = reject(kerr.PolicyViolation, "the cluster has %d nodes", len(known))
	case id < 0:
		id = slices.Max(known) + 1
		for _, r := range in.Retired {
			id = max(id, r.ID+1)
		}
	case !slices.Contains(known, id):
	case !a.Replace:
		err = reject(kerr.InvalidRequest, "the cluster has a node %d: leave out node.id, "+
			"or pass --replace %[1]d if that node is gone for good", id)
	default:
		in, records, err = d.replace(in, id)
	}
	if id < 0 && err == nil {
		err = reject(kerr.InvalidRequest, "the highest id is taken: set node.id")
	}
	return id, in, records, err
}

// rekey gives a stopped member another key.
func (d *decider) rekey(in intentions, a Admission) ([]record, error) {
	member, isMember := d.member(a.Node)
	switch {
	case d.isPinned(a.Node, a.Key):
		return nil, nil
	case !isMember && d.im.Security().Node(a.Node) == nil:
		return nil, reject(kerr.InvalidRequest, "the cluster has no node %d any more: move this "+
			"directory away, and join with an empty one", a.Node)
	case d.im.retiredDirectory(a.Directory),
		!member.Directory().IsZero() && member.Directory() != a.Directory:
		return nil, reject(kerr.InvalidRequest, "node %d has another disk than this one: move "+
			"this directory away, and join with an empty one", a.Node)
	case d.running(a.Node):
		return nil, reject(kerr.InvalidRequest, "node %d is running, so this is a copy of it",
			a.Node)
	}
	records, err := d.intend(in)
	pinned, pinErr := d.pin(a.Node, a.Key)
	return append(records, pinned...), cmp.Or(err, pinErr)
}

// replace gives up the disk of a dead node. Its replicas stay assigned to its id.
func (d *decider) replace(in intentions, id int32) (_ intentions, records []record, err error) {
	b := d.im.Broker(id)
	if d.running(id) || b != nil && !b.Fenced {
		return in, nil, reject(kerr.InvalidRequest, "node %d is running, and cannot be replaced",
			id)
	}
	if err := d.im.checkLastCopies(id); err != nil {
		return in, nil, err
	}
	if b != nil {
		records, err = d.unregister(id)
	}
	if n, ok := d.member(id); ok {
		in = in.retire(id, n.Directory())
	}
	return in, records, err
}
