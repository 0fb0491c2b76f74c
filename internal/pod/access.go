package pod

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/security"
)

// An operator may remove a declared user, revoke a declared grant or add a denial by hand. No later
// release and no rollback may undo that. So pod 0 adds each user and each grant once, and again
// only after its own run has pruned it. It prunes only the denials that its own run has added.
//
// An attempt takes a record through these steps, and each is stored:
//
//  1. Noticing and Unchanged: what the operator has ended since the last attempt stays ended.
//  2. Intending: if the attempt is interrupted, it may have given all that is declared.
//  3. Observed, and Record or Attempted: this replaces step 2 with what the attempt has done.

// An Access has users and ACLs.
type Access struct {
	Users []string
	ACLs  []security.ACL
	// Versions has a text for each watched user that changes whenever a password has been set.
	Versions map[string]string
}

func (a Access) users() (f fingerprints) {
	for _, name := range a.Users {
		f = append(f, userFingerprint(name))
	}
	return f
}

// loginsOf returns the present passwords of some watched users. A name may be used again.
func (a Access) loginsOf(users fingerprints) (logins fingerprints) {
	isWanted := users.set()
	for name := range a.Versions {
		if isWanted[userFingerprint(name)] {
			logins = append(logins, a.login(name))
		}
	}
	return logins
}

func (a Access) login(name string) string {
	return passwordFingerprint(name, []byte(a.Versions[name]))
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

// accessOf returns the users and the ACLs that some runs declare.
func accessOf(runs ...Run) (a Access) {
	for _, run := range runs {
		var partial partialFile
		_ = json.Unmarshal(run.File, &partial) // Applying it reports what is wrong.
		for name, user := range partial.Users {
			if user != nil {
				a.Users = append(a.Users, name)
			}
		}
		file, err := declare.Decode(run.File)
		if err == nil {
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
	if i < 0 || done || !last.Withheld || last.Passwords[metricsVariable] != nil ||
		hasHash(last.Later, d.hashPasswords(last.Salt)[metricsVariable]) {
		return granted
	}
	return granted.without(accessOf(d.Runs[i]).usersAndGrants()) // A restore has renewed it.
}

// Noticing returns a record by which no earlier grant returns for a principal whose grant an
// operator has revoked, and no earlier password for a user whose password an operator has set. An
// earlier grant may be a wider form of the revoked one.
func (d Declaration) Noticing(last Applied, now Access) Applied {
	last = last.clone()
	last.Salt = cmp.Or(last.Salt, rand.Text())
	last.Removed = last.Removed.without(now.usersAndGrants())
	ended := map[string]bool{}
	for _, missing := range last.Granted.without(now.grants()) {
		ended[ownerOf(missing)] = strings.HasPrefix(missing, ofRights)
	}
	everyone := owner(ofRights, security.AnyUser)
	coversAll := ended[everyone]
	ended[everyone] = slices.Contains(slices.Collect(maps.Values(ended)), true)
	isRemoved := last.Granted.without(now.users()).set()
	passwords := d.passwordFingerprints(last.Salt)
	for _, name := range d.Watched(last) {
		ended[owner(ofLogin, name)] = now.Versions[name] != last.Versions[name] ||
			isRemoved[userFingerprint(name)]
	}
	barred := last.Returning.filter(func(each string) bool {
		return ended[ownerOf(each)] || coversAll && strings.HasPrefix(each, ofRights)
	})
	last.Returning = last.Returning.without(barred)
	for name := range last.Versions {
		if now.Versions[name] == "" {
			last.setVersion(name, "")
		}
	}
	last.Granted = last.Granted.with(barred)
	isBarred := last.Granted.set()
	isReplaced := last.Replaced.set()
	if last.Passwords == nil && last.Later != nil {
		last.Passwords = map[string][]byte{}
	}
	hashes := d.hashPasswords(last.Salt)
	variables := d.variables()
	for _, name := range slices.Sorted(maps.Keys(passwords)) {
		hash := hashes[variables[name]]
		if isBarred[passwords[name]] && !hasHash(last.Earlier, hash) {
			last.Earlier = append(last.Earlier, hash)
		}
		// After several returns, the serials do not tell whether the cluster has had that password.
		// It counts as set in this cluster, but not as ended, because another return may follow.
		if hasHash(last.Later, hash) && now.Versions[name] != "" && !isReplaced[now.login(name)] {
			last.Passwords[variables[name]] = hash
		}
	}
	return last
}

// Intending returns the record that holds if an attempt is interrupted. The next attempt then adds
// no user and no grant of d. It sets a password only for a user whom nobody has changed. last is a
// result of Unchanged.
func (d Declaration) Intending(last Applied, now Access) Applied {
	next := d.withUnsetPasswords(last, now)
	next.Withheld = true
	next.Granted = last.Granted.with(accessOf(d.Runs...).usersAndGrants())
	return next
}

// withUnsetPasswords returns a record by which each declared password that is not known to be set
// is set only while its user stays as before. An attempt may have set it, or a part of it.
func (d Declaration) withUnsetPasswords(a Applied, before Access) Applied {
	a = a.clone()
	variables := d.variables()
	var set, unset fingerprints
	for name, password := range d.passwordFingerprints(a.Salt) {
		if a.Passwords[variables[name]] != nil {
			set = append(set, password)
			continue
		}
		unset = append(unset, password)
		a.setVersion(name, before.Versions[name])
	}
	a.Returning = a.Returning.without(set).with(unset)
	return a
}

// setVersion keeps the record in the form that it has after decoding.
func (a *Applied) setVersion(name, version string) {
	if a.Versions == nil {
		a.Versions = map[string]string{}
	}
	a.Versions[name] = version
	if version == "" {
		delete(a.Versions, name)
	}
	if len(a.Versions) == 0 {
		a.Versions = nil
	}
}

// Watched returns the users whose Access.Versions an attempt needs.
func (d Declaration) Watched(last Applied) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(last.Versions)), maps.Keys(d.variables()))
	slices.Sort(names)
	return slices.Compact(names)
}

// Observed returns the record after an attempt, which may have failed, has taken the cluster from
// one access to another. last is a result of Unchanged.
func (d Declaration) Observed(last Applied, before, after Access) Applied {
	last = last.clone()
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
	last.Removed = last.Removed.without(seen).with(pruned).with(before.loginsOf(pruned))
	last.Returning = last.Returning.without(seen).with(pruned.within(before.grants()))
	var rotated fingerprints // An operator may have set their new passwords already.
	for name, variable := range d.variables() {
		if last.Passwords[variable] == nil {
			rotated = append(rotated, userFingerprint(name))
		}
	}
	last.Replaced = last.Replaced.with(Access{Versions: last.Versions}.loginsOf(rotated))
	for name := range before.Versions {
		if after.Versions[name] == "" {
			last.setVersion(name, "")
		}
	}
	for name, version := range after.Versions {
		if version != before.Versions[name] {
			last.setVersion(name, version)
			last.Replaced = last.Replaced.with(before.loginsOf(fingerprints{userFingerprint(name)}))
		}
	}
	last.Replaced = last.Replaced[max(len(last.Replaced)-maxReplaced, 0):]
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
	a.Removed = a.Removed.with(removed.usersAndGrants())
	a = a.clone()
	a.setVersion(MetricsUser, "")
	return a
}

// Revived returns the part of a cluster's access that pod 0 has removed before.
func (a Applied) Revived(now Access) (revived Access) {
	isRemoved := a.Removed.set()
	revived.Users = slices.DeleteFunc(slices.Clone(now.Users), func(name string) bool {
		return !isRemoved[userFingerprint(name)] && !isRemoved[now.login(name)]
	})
	revived.ACLs = slices.DeleteFunc(slices.Clone(now.ACLs),
		func(acl security.ACL) bool { return !isRemoved[aclFingerprint(acl)] })
	return revived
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
