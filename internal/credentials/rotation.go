package credentials

import (
	"crypto/rand"
	"errors"
	"fmt"

	"oncelog/cluster"
	"oncelog/security/tlsconfig"
)

// A Step is a step in the rotation of the authority. The authorities have a path length of 0, so
// the old one cannot vouch for the new one, and clients must get both.
type Step int

// The steps.
const (
	Begin  Step = iota // add an authority, which signs nothing yet
	Switch             // have the new authority sign
	Finish             // drop the old authority
	Undo               // take the last of Begin and Switch back
	Now                // replace all authorities at once
)

// NewAuthority returns an authority without copies, and the contents of its key's file.
func NewAuthority() (cluster.Secret, []byte, error) {
	ca, err := tlsconfig.NewAuthority("Oncelog CA "+rand.Text()[:8], authorityValidity)
	if err != nil {
		return cluster.Secret{}, nil, err
	}
	return cluster.Secret{Certificate: ca.CertPEM()}, append(ca.KeyPEM(), ca.CertPEM()...), nil
}

// Rotate returns the policy after a step. It adds the key of a new authority to secrets, and gives
// copies to the holders among the members.
func Rotate(
	policy *cluster.Security, step Step, secrets Plaintexts, members []Member,
) (*cluster.Security, error) {
	if err := checkStep(policy, step); err != nil {
		return nil, err
	}
	next := policy.Clone()
	switch {
	case step == Switch:
		next.Issuer = 1
	case step == Finish:
		next.Authorities = next.Authorities[1:]
		next.Issuer = 0
	case step == Undo && next.Issuer == 1:
		next.Issuer = 0
	case step == Undo:
		next.Authorities = next.Authorities[:1]
	default:
		authority, plain, err := NewAuthority()
		if err != nil {
			return nil, err
		}
		secrets[secretID(&authority)] = plain
		share(next, &authority, plain, holdersAmong(members, next))
		if step == Now {
			next.Authorities = nil
			next.Issuer = 0
		}
		next.Authorities = append(next.Authorities, authority)
	}
	return next, nil
}

func checkStep(policy *cluster.Security, step Step) error {
	const command = `"oncelog secure rotate authority`
	rotating := len(policy.Authorities) == 2
	switch {
	case len(policy.Authorities) == 0:
		return errors.New("the certificates are your own: replace their files")
	case step == Now:
	case step == Begin && rotating:
		return fmt.Errorf(`a rotation has begun: go on with %s --switch" and --finish, or take it `+
			`back with --undo`, command)
	case step != Begin && !rotating:
		return fmt.Errorf(`no rotation has begun: run %s" first`, command)
	case step == Finish && policy.Issuer == 0:
		return fmt.Errorf(`the old authority still signs: run %s --switch" first`, command)
	}
	return nil
}
