package pod

import (
	"bytes"
	"cmp"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// An operator may replace a declared password by hand, or remove its user, because it has leaked.
// So a password is set a second time only if pod 0 has seen that its own run has ended it.

const (
	// hashIterations is the least that SCRAM allows. The volume has such hashes of the same
	// passwords.
	hashIterations = 4096
	// maxEarlier and maxReplaced keep a record within the size of a secret.
	maxEarlier  = 8192
	maxReplaced = 2048
)

func (d Declaration) passwords() map[string]string {
	byVariable := map[string]string{}
	for _, assignment := range d.Env {
		variable, password, _ := strings.Cut(assignment, "=")
		byVariable[variable] = strings.TrimRight(password, "\r\n") // as "oncelog apply" does
	}
	return byVariable
}

func (d Declaration) hashPasswords(salt string) map[string][]byte {
	hashes := map[string][]byte{}
	maps.Copy(hashes, d.kept)
	for variable, password := range d.passwords() {
		// The key's length is valid.
		hashes[variable], _ = pbkdf2.Key(sha256.New, password, []byte(salt+variable),
			hashIterations, sha256.Size)
	}
	return hashes
}

// variables returns the variable of each user with a password.
func (d Declaration) variables() map[string]string {
	byUser := map[string]string{}
	for _, run := range d.Runs {
		var file partialFile
		_ = json.Unmarshal(run.File, &file) // Applying it reports what is wrong.
		for name, user := range file.Users {
			if user[passwordKey] != "" {
				byUser[name] = user[passwordKey]
			}
		}
	}
	return byUser
}

// passwordFingerprints returns those of the declared passwords, by user.
func (d Declaration) passwordFingerprints(salt string) map[string]string {
	hashes := d.hashPasswords(salt)
	byUser := d.variables()
	for name, variable := range byUser {
		byUser[name] = passwordFingerprint(name, hashes[variable])
	}
	return byUser
}

// Logins returns the declared passwords by user.
func (d Declaration) Logins() map[string]string {
	passwords := d.passwords()
	logins := map[string]string{}
	for name, variable := range d.variables() {
		if d.kept[variable] == nil {
			logins[name] = passwords[variable]
		}
	}
	return logins
}

func hasHash(hashes [][]byte, hash []byte) bool {
	return slices.ContainsFunc(hashes, func(h []byte) bool { return bytes.Equal(h, hash) })
}

// Unknown returns the declared passwords, by user, that a Lost record knows nothing about. A
// password that replaces one of the record is the operator's new decision. So is the password for
// metrics in the pods' own secret, where a restore has renewed it.
func (d Declaration) Unknown(a Applied) map[string]string {
	logins := d.Logins()
	variables := d.variables()
	isReturning := a.Returning.set()
	passwords := d.passwordFingerprints(a.Salt)
	maps.DeleteFunc(logins, func(name, _ string) bool {
		return a.Passwords[variables[name]] != nil || isReturning[passwords[name]] ||
			d.OwnsMetrics && variables[name] == metricsVariable
	})
	return logins
}

// AssumePasswords returns a record by which the Unknown passwords have been set. They count as
// earlier ones too, because nobody has seen them in force, and a later restore must not set them.
func (d Declaration) AssumePasswords(a Applied) Applied {
	a = a.clone()
	a.Salt = cmp.Or(a.Salt, rand.Text())
	hashes := d.hashPasswords(a.Salt)
	variables := d.variables()
	for _, name := range slices.Sorted(maps.Keys(d.Unknown(a))) {
		if hash := hashes[variables[name]]; !hasHash(a.Earlier, hash) {
			a.Earlier = append(a.Earlier, hash)
		}
	}
	return a
}

// Attempted returns the record after an attempt that has failed. inForce has the users who have
// their declared passwords. last is a result of Observed.
func (d Declaration) Attempted(last Applied, before Access, inForce []string) Applied {
	next := last.clone()
	next.Salt = cmp.Or(next.Salt, rand.Text())
	hashes := d.hashPasswords(next.Salt)
	variables := d.variables()
	for _, name := range inForce {
		next.Passwords[variables[name]] = hashes[variables[name]]
	}
	return d.withUnsetPasswords(next, before)
}

// Accepting returns a record by which all of d is applied again, although an operator may have
// ended some of its passwords and grants.
func (d Declaration) Accepting(last Applied) Applied {
	declared := slices.Collect(maps.Values(d.hashPasswords(last.Salt)))
	_, earlier, _ := d.sortPasswords(last)
	accepted := slices.AppendSeq(accessOf(d.Runs...).usersAndGrants(),
		maps.Values(d.passwordFingerprints(last.Salt)))
	return Applied{
		Salt: last.Salt, Metrics: last.Metrics, SuperUsers: last.SuperUsers,
		Earlier: slices.DeleteFunc(earlier, func(h []byte) bool { return hasHash(declared, h) }),
		Granted: last.Granted.without(accepted), Returning: last.Returning.without(accepted),
		Denied: last.Denied, Removed: last.Removed, Versions: last.Versions,
		Replaced: last.Replaced,
	}
}

// sortPasswords returns the fields of a record for the time during which d is applied.
func (d Declaration) sortPasswords(last Applied) (set map[string][]byte, earlier, later [][]byte) {
	set = d.hashPasswords(last.Salt)
	declared := slices.Collect(maps.Values(set))
	earlier = slices.Clone(last.Earlier)
	wereSet := slices.SortedFunc(maps.Values(last.Passwords), bytes.Compare)
	for _, hash := range slices.Concat(wereSet, last.Later) {
		if !hasHash(declared, hash) && !hasHash(earlier, hash) {
			earlier = append(earlier, hash)
		}
	}
	maps.DeleteFunc(set, func(variable string, hash []byte) bool {
		return !bytes.Equal(hash, last.Passwords[variable]) && !hasHash(earlier, hash)
	})
	later = slices.DeleteFunc(slices.Clone(last.Later),
		func(hash []byte) bool { return !hasHash(declared, hash) })
	return set, earlier[max(len(earlier)-maxEarlier, 0):], later
}

// Returned returns the declared passwords that an earlier declaration has had, by user. They are
// not set again. last is a result of Unchanged.
func (d Declaration) Returned(last Applied) map[string]string {
	logins := d.Logins()
	variables := d.variables()
	maps.DeleteFunc(logins, func(name, _ string) bool {
		return !hasHash(last.Earlier, last.Passwords[variables[name]])
	})
	return logins
}

// Forget returns a record that lets the passwords of d be set again for some users.
func (d Declaration) Forget(a Applied, users []string) Applied {
	hashes := d.hashPasswords(a.Salt)
	variables := d.variables()
	a.Earlier = slices.DeleteFunc(slices.Clone(a.Earlier), func(hash []byte) bool {
		return slices.ContainsFunc(users,
			func(name string) bool { return bytes.Equal(hash, hashes[variables[name]]) })
	})
	var ended fingerprints
	for _, name := range users {
		ended = append(ended, passwordFingerprint(name, hashes[variables[name]]))
	}
	a.Granted = a.Granted.without(ended)
	a.Returning = a.Returning.with(ended)
	return a
}
