package cluster

import (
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

// checkInvitation returns why inv, which may be nil, admits no further node.
func (d *decider) checkInvitation(inv *report.Invitation) error {
	why := "is unknown"
	switch {
	case inv == nil:
	case inv.Revoked:
		why = "has been revoked"
	case !d.now.Before(inv.Expires):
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
	for _, n := range in.Nodes {
		if n.State == report.NodeJoining && n.Address == a.Address &&
			n.Invitation == a.Invitation.ID && (a.Node < 0 || a.Node == n.ID) &&
			(inv == nil || !inv.Revoked && d.now.Before(inv.Expires)) {
			return n.ID, nil, nil
		}
	}
	if a.Invitation.ID != "" {
		if err := d.checkInvitation(inv); err != nil {
			return 0, nil, err
		}
		in = in.changeInvitation(inv.ID, func(inv *report.Invitation) { inv.Uses-- })
	}
	known := d.nodeIDs()
	id = a.Node
	switch {
	case len(known) >= 2*maxInvitations:
		return 0, nil, reject(kerr.PolicyViolation, "the cluster has %d nodes", len(known))
	case id < 0:
		id = slices.Max(known) + 1
		for _, r := range in.Retired {
			id = max(id, r.ID+1)
		}
	case !slices.Contains(known, id):
	case !a.Replace:
		return 0, nil, reject(kerr.InvalidRequest, "the cluster has a node %d: leave out node.id, "+
			"or pass --replace %[1]d if that node is gone for good", id)
	default:
		in, records, err = d.replace(in, id)
		if err != nil {
			return 0, nil, err
		}
	}
	if id < 0 {
		return 0, nil, reject(kerr.InvalidRequest, "the highest id is taken: set node.id")
	}
	first, err := d.intend(in.identify(id, d.members()).with(nodeState{
		ID: id, State: report.NodeJoining, Address: a.Address, Invitation: a.Invitation.ID,
		Controller: a.Controller, Since: d.now.UTC().Truncate(time.Second),
	}))
	if !d.im.dynamic() {
		first = append(first, featureRecord{KRaftVersion, 1})
	}
	return id, append(first, records...), err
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
