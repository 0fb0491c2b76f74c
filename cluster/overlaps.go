package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// SCRAM sends the salt and the iterations before it sees the proof. So two passwords of a user can
// both be valid only if they share those.

const (
	maxOverlaps = 10_000
	// overlapMemory is how long an overlap is kept after its end, to name the connections that
	// could not log in again.
	overlapMemory = 7 * 24 * time.Hour
)

// An Overlap is a user's previous password. Any other new password of the user ends it.
type Overlap struct {
	User        string                   `json:"user"`
	Until       time.Time                `json:"until"`
	Credentials map[int8]ScramCredential `json:"credentials"`
}

// As a record, an Overlap replaces that of its user. One without credentials removes it.
func (o Overlap) encode(w *writer) {
	data, _ := json.Marshal(o) // Its time comes from the clock or from JSON.
	w.plain(keyOverlap, func() { w.Text(string(data)) })
}

// overlaps is immutable.
type overlaps []Overlap

func (o overlaps) with(next Overlap) overlaps {
	if len(next.Credentials) == 0 {
		return o.without(next.User)
	}
	return append(slices.Clip(o.without(next.User)), next)
}

func (o overlaps) without(user string) overlaps {
	belongs := func(each Overlap) bool { return each.User == user }
	if !slices.ContainsFunc(o, belongs) {
		return o
	}
	return slices.DeleteFunc(slices.Clone(o), belongs)
}

// Overlaps returns the previous passwords, including some that have ended.
func (im *Image) Overlaps() []Overlap { return im.overlaps }

// Overlap returns the previous password of a user, even if it has ended, or nil.
func (im *Image) Overlap(user string) *Overlap {
	for i := range im.overlaps {
		if im.overlaps[i].User == user {
			return &im.overlaps[i]
		}
	}
	return nil
}

// ChangePassword serves report.OpPassword.
func (c *Controller) ChangePassword(
	ctx context.Context, p report.PasswordChange,
) (salts []report.Salted, err error) {
	err = c.proposeOrReject(ctx, func(d *decider) (records []record, err error) {
		u := d.im.ScramUser(p.User)
		if u == nil {
			return nil, reject(kerr.InvalidRequest, "No user %.200q has a password here.", p.User)
		}
		salts = nil
		for _, mechanism := range []int8{ScramSHA256, ScramSHA512} {
			if c, has := u.Credentials[mechanism]; has {
				salts = append(salts,
					report.Salted{Mechanism: mechanism, Salt: c.Salt, Iterations: c.Iterations})
			}
		}
		if p.Salted == nil {
			return nil, nil
		}
		return d.changePassword(u, p)
	})
	if err != nil {
		return nil, err
	}
	return salts, nil
}

func (d *decider) changePassword(u *ScramUser, p report.PasswordChange) ([]record, error) {
	records, err := d.requireSecurityLevel()
	if err != nil {
		return nil, err
	}
	if p.OverlapMillis <= 0 || p.OverlapMillis > report.MaxOverlap.Milliseconds() {
		return nil, reject(kerr.InvalidRequest, "An overlap lasts at most a year.")
	}
	until := d.now.Add(time.Duration(p.OverlapMillis) * time.Millisecond).UTC()
	changed := map[int8]bool{}
	for _, s := range p.Salted {
		old, has := u.Credentials[s.Mechanism]
		if !has || !bytes.Equal(old.Salt, s.Salt) || old.Iterations != s.Iterations ||
			len(s.Password) != scramHash(s.Mechanism)().Size() {
			continue
		}
		next := deriveCredential(&kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Mechanism: s.Mechanism, Iterations: s.Iterations, Salt: s.Salt,
			SaltedPassword: s.Password,
		})
		if bytes.Equal(next.StoredKey, old.StoredKey) {
			return d.moveOverlap(u.Name, until)
		}
		changed[s.Mechanism] = true
		records = append(records, credentialRecord{u.Name, s.Mechanism, next})
	}
	if len(changed) != len(u.Credentials) {
		return nil, reject(kerr.InvalidRequest, "The password has changed meanwhile: try again.")
	}
	if o := d.im.Overlap(u.Name); o != nil && d.now.Before(o.Until) {
		return nil, reject(kerr.InvalidRequest, "An earlier password of %.200q is valid until %s, "+
			"and would end at once: wait for that, or leave out --overlap to end both.",
			u.Name, o.Until.Format(time.RFC3339))
	}
	full := len(d.im.overlaps) >= maxOverlaps
	kept := 0
	for _, o := range d.im.overlaps {
		if ended := d.now.Sub(o.Until); ended > overlapMemory || full && ended >= 0 {
			records = append(records, Overlap{User: o.User})
		} else {
			kept++
		}
	}
	if kept >= maxOverlaps {
		return nil, reject(kerr.PolicyViolation, "%d users have two passwords: wait until an "+
			"overlap ends, or leave out --overlap.", kept)
	}
	return append(records, Overlap{u.Name, until, u.Credentials}), nil
}

// moveOverlap serves a change to the present password, which may also have been sent twice.
func (d *decider) moveOverlap(user string, until time.Time) ([]record, error) {
	o := d.im.Overlap(user)
	if o == nil || !d.now.Before(o.Until) {
		return nil, reject(kerr.InvalidRequest, "%.200q has that password already, and no other.",
			user)
	}
	return []record{Overlap{user, until, o.Credentials}}, nil
}

// withoutMechanism returns the overlaps after a user has lost the credential for one mechanism.
func (o overlaps) withoutMechanism(user string, mechanism int8) overlaps {
	i := slices.IndexFunc(o, func(each Overlap) bool { return each.User == user })
	if i < 0 {
		return o
	}
	next := o[i]
	next.Credentials = maps.Clone(next.Credentials)
	delete(next.Credentials, mechanism)
	return o.with(next)
}
