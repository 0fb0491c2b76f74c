package pod

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"oncelog/security"
)

// maxFingerprints keeps a record within the size of a secret.
const maxFingerprints = 20_000

// fingerprints is an immutable list of users, ACLs and passwords, with the oldest first. Each
// begins with its owner, which has a kind and names a principal.
type fingerprints []string

// The kinds of owners.
const (
	ofRights = "r"
	ofLogin  = "l"
	ownerLen = 5
)

func digest(text string, bytes int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawStdEncoding.EncodeToString(sum[:bytes])
}

func owner(kind, principal string) string { return kind + digest(principal, 3) }

func userFingerprint(name string) string { return owner(ofLogin, name) + digest("user "+name, 8) }

func passwordFingerprint(name string, hash []byte) string {
	return owner(ofLogin, name) + digest("password "+string(hash), 8)
}

func aclFingerprint(a security.ACL) string {
	return owner(ofRights, a.Principal) + digest(fmt.Sprintf("%d %q %q %d %d %d %q", a.Permission,
		a.Principal, a.Host, a.Operation, a.Pattern, a.Resource.Type, a.Resource.Name), 8)
}

func ownerOf(fingerprint string) string { return fingerprint[:min(ownerLen, len(fingerprint))] }

func (f fingerprints) set() map[string]bool {
	set := map[string]bool{}
	for _, each := range f {
		set[each] = true
	}
	return set
}

func (f fingerprints) filter(keep func(string) bool) (kept fingerprints) {
	for _, each := range f {
		if keep(each) {
			kept = append(kept, each)
		}
	}
	return kept
}

func (f fingerprints) without(other fingerprints) fingerprints {
	isOther := other.set()
	return f.filter(func(each string) bool { return !isOther[each] })
}

func (f fingerprints) within(other fingerprints) fingerprints {
	isOther := other.set()
	return f.filter(func(each string) bool { return isOther[each] })
}

// with makes the entries of other the newest ones.
func (f fingerprints) with(other fingerprints) fingerprints {
	all := append(f.without(other), slices.Sorted(maps.Keys(other.set()))...)
	return all[max(len(all)-maxFingerprints, 0):]
}
