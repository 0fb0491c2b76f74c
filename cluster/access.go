package cluster

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"oncelog/security"
)

// Access is the part of the metadata that controls clients. In an Adoption it is added to the
// existing metadata, and replaces a credential, token or limit with the same key.
type Access struct {
	Users  []*ScramUser
	ACLs   []security.ACL
	Tokens []*DelegationToken
	Quotas []*ClientQuota

	// Distrust makes an Adoption first remove all tokens and the dynamic TLS and SASL settings,
	// which anyone may have stored in an open cluster. It is not encoded.
	Distrust bool
}

// Access returns the image's users, ACLs, tokens and quotas.
func (im *Image) Access() Access {
	return Access{
		Users:  slices.Collect(im.ScramUsers()),
		ACLs:   slices.Collect(im.acls.All()),
		Tokens: slices.Collect(im.DelegationTokens()),
		Quotas: slices.Collect(im.ClientQuotas()),
	}
}

// Empty reports whether a has no entries.
func (a Access) Empty() bool { return len(a.Users)+len(a.ACLs)+len(a.Tokens)+len(a.Quotas) == 0 }

// String counts the entries. It reveals no credential.
func (a Access) String() string {
	return fmt.Sprintf("%d SCRAM users, %d ACLs, %d delegation tokens, %d client quotas",
		len(a.Users), len(a.ACLs), len(a.Tokens), len(a.Quotas))
}

// Check returns an error for the first entry that this release cannot enforce.
func (a Access) Check() error {
	for _, u := range a.Users {
		for mechanism := range u.Credentials {
			if err := checkUser(u.Name, mechanism); err != nil {
				return fmt.Errorf("user %q: %w", u.Name, err)
			}
		}
	}
	for _, acl := range a.ACLs {
		if !acl.Defined() {
			return fmt.Errorf("unsupported ACL: %v", acl)
		}
		if err := checkRange(acl.Host); err != nil {
			return fmt.Errorf("unsupported ACL: %v: %w", acl, err)
		}
	}
	for _, q := range a.Quotas {
		if _, err := limitsOf(q.Entity, nil); err != nil {
			return err
		}
	}
	return nil
}

// Encode returns a in the format of a snapshot.
func (a Access) Encode() []byte { return encodeEntry(0, a.records()) }

// DecodeAccess reverses Access.Encode. Empty data has no entries.
func DecodeAccess(data []byte) (Access, error) {
	if len(data) == 0 {
		return Access{}, nil
	}
	im, err := decodeSnapshot(data)
	if err != nil {
		return Access{}, err
	}
	return im.Access(), nil
}

func (a Access) records() (rs []record) {
	for _, q := range a.Quotas {
		for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
			rs = append(rs, quotaRecord{q.Entity, key, new(q.Limits[key])})
		}
	}
	for _, u := range a.Users {
		for _, mechanism := range slices.Sorted(maps.Keys(u.Credentials)) {
			rs = append(rs, credentialRecord{u.Name, mechanism, new(u.Credentials[mechanism])})
		}
	}
	for _, acl := range a.ACLs {
		rs = append(rs, addACL(acl))
	}
	for _, t := range a.Tokens {
		rs = append(rs, tokenRecord{*t})
	}
	return rs
}

// HasAccessOf reports whether no login, right or policy has changed since an earlier image. It may
// report a change that has been undone.
func (im *Image) HasAccessOf(old *Image) bool {
	return im.credentials == old.credentials && im.tokens == old.tokens && im.acls == old.acls &&
		im.security == old.security && reflect.DeepEqual(im.overlaps, old.overlaps)
}
