package pod

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/security"
)

// An operator may remove a declared user, revoke a declared grant or add a denial by hand. No later
// release and no rollback may undo that. So pod 0 adds each user and each grant once, and again
// only after its own run has pruned it. It prunes only the denials that its own run has added.

// maxFingerprints keeps a record within the size of a secret.
const maxFingerprints = 20_000

// An Access has users and ACLs.
type Access struct {
	Users []string
	ACLs  []security.ACL
}

// fingerprints is an immutable list of users and ACLs, with the oldest first.
type fingerprints []string

func fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawStdEncoding.EncodeToString(sum[:8])
}

func userFingerprint(name string) string { return fingerprint("user " + name) }

func aclFingerprint(a security.ACL) string {
	return fingerprint(fmt.Sprintf("acl %d %q %q %d %d %d %q", a.Permission, a.Principal, a.Host,
		a.Operation, a.Pattern, a.Resource.Type, a.Resource.Name))
}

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

func (a Access) users() (f fingerprints) {
	for _, name := range a.Users {
		f = append(f, userFingerprint(name))
	}
	return f
}

func (a Access) acls(permission kmsg.ACLPermissionType) (f fingerprints) {
	for _, acl := range a.ACLs {
		if acl.Permission == permission {
			f = append(f, aclFingerprint(acl))
		}
	}
	return f
}

func (a Access) grants() fingerprints  { return a.acls(kmsg.ACLPermissionTypeAllow) }
func (a Access) denials() fingerprints { return a.acls(kmsg.ACLPermissionTypeDeny) }

func (a Access) usersAndGrants() fingerprints { return slices.Concat(a.users(), a.grants()) }

// accessOf returns the users with a password and the ACLs that some runs declare.
func accessOf(runs ...Run) (a Access) {
	a.Users = slices.Collect(maps.Keys(Declaration{Runs: runs}.variables()))
	for _, run := range runs {
		file, err := declare.Decode(run.File)
		if err == nil { // Applying it reports what is wrong.
			a.ACLs = slices.AppendSeq(a.ACLs, maps.Keys(file.ACLs))
		}
	}
	return a
}

func (d Declaration) prunes(section string) bool {
	return slices.ContainsFunc(d.Runs,
		func(run Run) bool { return run.Prune && run.Only(section).File != nil })
}

// grantedBefore returns Applied.Granted for the time during which d is applied. The passwords of
// last must be those for that time.
func (d Declaration) grantedBefore(last Applied) fingerprints {
	granted := last.Granted
	if last.Lost {
		granted = granted.with(accessOf(d.Runs...).usersAndGrants())
	}
	i := slices.IndexFunc(d.Runs, func(run Run) bool { return run.ID == metricsRun })
	_, done := last.Runs[metricsRun]
	if i < 0 || done || last.Passwords[metricsVariable] != nil ||
		hasHash(last.Later, d.hashPasswords(last.Salt)[metricsVariable]) {
		return granted
	}
	return granted.without(accessOf(d.Runs[i]).usersAndGrants()) // The login is a new one.
}

// Observed returns the record after an attempt, which may have failed, has taken the cluster from
// one access to another. last is a result of Unchanged.
func (d Declaration) Observed(last Applied, before, after Access) Applied {
	declared := accessOf(d.Runs...)
	var prunable fingerprints
	if d.prunes("users") {
		prunable = before.users()
	}
	if d.prunes("rights") {
		prunable = append(prunable, before.grants()...)
	}
	wanted := declared.usersAndGrants()
	pruned := prunable.without(wanted).without(after.usersAndGrants())
	seen := wanted.within(slices.Concat(before.usersAndGrants(), after.usersAndGrants()))
	last.Granted = last.Granted.without(pruned).with(seen)
	added := declared.denials().without(before.denials())
	last.Denied = last.Denied.with(added).within(after.denials())
	return last
}

// WithoutMetrics returns the record after pod 0 has removed MetricsUser from a cluster.
func (a Applied) WithoutMetrics(before Access) Applied {
	removed := Access{Users: []string{MetricsUser}}
	for _, acl := range before.ACLs {
		if acl.Principal == "User:"+MetricsUser {
			removed.ACLs = append(removed.ACLs, acl)
		}
	}
	a.Granted = a.Granted.without(removed.usersAndGrants())
	return a
}

// since returns the file for --since of a run: the grants that it must not add, and the denials
// that it may prune.
func (a Applied) since(run Run, existing Access) []byte {
	isKnown := slices.Concat(a.Granted, a.Denied).set()
	known := map[security.ACL]bool{}
	for _, acl := range accessOf(run).ACLs {
		known[acl] = isKnown[aclFingerprint(acl)]
	}
	for _, acl := range existing.ACLs {
		if acl.Permission == kmsg.ACLPermissionTypeDeny {
			known[acl] = isKnown[aclFingerprint(acl)]
		}
	}
	maps.DeleteFunc(known, func(_ security.ACL, isKnown bool) bool { return !isKnown })
	return []byte(declare.Export(&declare.State{ACLs: slices.Collect(maps.Keys(known))}))
}
