package pod

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// Applied is pod 0's record of the last declaration, which a Keeper stores. The zero value means
// that the pod knows nothing about earlier declarations.
type Applied struct {
	Release   string            `json:"release,omitempty"` // see Release.Declared
	Digest    string            `json:"digest,omitempty"`  // see Declaration
	Salt      string            `json:"salt,omitempty"`
	Passwords map[string][]byte `json:"passwords,omitempty"` // the hashes, by variable
	// Earlier has the hashes of passwords that were declared, and that an operator may have ended.
	Earlier [][]byte `json:"earlier,omitempty"`
	// Later has the hashes of passwords that were set after the time to which the cluster has gone
	// back.
	Later [][]byte `json:"later,omitempty"`
	// Granted has the users and grants that were declared and not pruned, also if the cluster has
	// gone back since. They are not added again. Entries of Returning end up here too.
	Granted fingerprints `json:"granted,omitempty"`
	// Returning has the grants and passwords that may be given again, unless Noticing objects.
	Returning fingerprints `json:"returning,omitempty"`
	// Versions has Access.Versions as of the last password that pod 0 has set for each user.
	Versions map[string]string `json:"versions,omitempty"`
	// Removed has the users, logins and grants that pod 0 has removed, and has not seen since.
	Removed fingerprints `json:"removed,omitempty"`
	// Replaced has the logins whose passwords pod 0 has replaced. Only those get a Later password.
	Replaced fingerprints `json:"replaced,omitempty"`
	// WentBack means that the cluster has lost a change of pod 0, and may have Removed again.
	WentBack bool `json:"wentBack,omitempty"`
	// Denied has the denials that pod 0 has added, and so may prune.
	Denied fingerprints `json:"denied,omitempty"`
	// Withheld means that the cluster has gone back or was unknown, and may lack declared access.
	Withheld bool `json:"withheld,omitempty"`
	// Runs has the settings that each run has left out for lack of consent, by Run.ID.
	Runs map[string][]Setting `json:"runs,omitempty"`
	// Metrics means that the login for metrics may have been added, even by an attempt that failed.
	Metrics bool `json:"metrics,omitempty"`
	// SuperUsers were those of the pod. Nothing of them is pruned.
	SuperUsers []string `json:"superUsers,omitempty"`
	// Lost means that the cluster has got declarations of which there is no record. It lasts until
	// users or rights are declared.
	Lost bool `json:"lost,omitempty"`
	// Resumed means that the cluster of a Lost record is no newly restored one. A declared password
	// may then be one that an operator has replaced, or be meant to end the one in force.
	Resumed bool `json:"resumed,omitempty"`
}

// A Setting is one of a topic, or of all nodes if Topic is empty.
type Setting struct {
	Topic string `json:"topic,omitempty"`
	Key   string `json:"key"`
	From  string `json:"from,omitempty"` // the value that was in force when it was left out
}

// AwaitsConsent reports whether a run has left out a setting.
func (a Applied) AwaitsConsent() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(a.Runs)),
		func(leftOut []Setting) bool { return len(leftOut) > 0 })
}

// Record returns the record for d, which is the declaration of a release. last is a result of
// Observed.
func (d Declaration) Record(last Applied, release string, runs map[string][]Setting) Applied {
	declared := accessOf(d.Runs...)
	lost := last.Lost && !d.HasAccess()
	salt := cmp.Or(last.Salt, rand.Text())
	passwords := slices.Collect(maps.Values(d.passwordFingerprints(salt)))
	return Applied{
		Release: release, Digest: d.Digest, Salt: salt, Passwords: d.hashPasswords(salt),
		Earlier: last.Earlier, Runs: runs, SuperUsers: d.SuperUsers,
		Lost: lost, Resumed: lost, Withheld: last.Withheld,
		Granted:   last.Granted.with(declared.usersAndGrants()),
		Denied:    last.Denied.within(declared.denials()),
		Returning: last.Returning.without(passwords), Versions: last.Versions,
		Removed: last.Removed, Replaced: last.Replaced,
	}
}

// HasAccess reports whether the user has declared any user or right.
func (d Declaration) HasAccess() bool {
	return slices.ContainsFunc(d.Runs, func(run Run) bool {
		return run.ID != metricsRun && run.Only("users", "rights").File != nil
	})
}

// FormerSuperUsers returns those that a run has spared, and that no longer are super users. The pod
// applies a release before it restarts with the settings of that release.
func (d Declaration) FormerSuperUsers(last Applied) (users []string) {
	for _, principal := range last.SuperUsers {
		if !slices.Contains(d.SuperUsers, principal) {
			users = append(users, strings.TrimPrefix(principal, "User:"))
		}
	}
	return users
}

// Unchanged returns the part of a record that stays true while d is applied. An attempt that fails
// halfway must not pass for the earlier declaration after a rollback.
func (d Declaration) Unchanged(last Applied) Applied {
	kept := Applied{Salt: last.Salt, Runs: map[string][]Setting{}, Lost: last.Lost}
	kept.Granted = last.Granted
	kept.Returning = last.Returning
	kept.Versions = last.Versions
	kept.Denied = last.Denied
	kept.Removed = last.Removed
	kept.Replaced = last.Replaced
	kept.Withheld = last.Withheld
	kept.Resumed = last.Resumed
	kept.SuperUsers = slices.Compact(slices.Sorted(slices.Values(
		slices.Concat(last.SuperUsers, d.SuperUsers))))
	kept.Passwords, kept.Earlier, kept.Later = d.sortPasswords(last)
	for _, run := range d.Runs {
		kept.Metrics = kept.Metrics || run.ID == metricsRun
		if leftOut, done := last.Runs[run.ID]; done {
			kept.Runs[run.ID] = leftOut
		}
	}
	kept.Granted = d.grantedBefore(kept)
	return kept
}

// Pending returns what remains to be applied after a record. Of a run that has been applied, those
// are only its new passwords, the pruning of former super users, and with consent the settings that
// it has left out. So all else stays as an operator has set it. Such a part has no ID, and sets
// passwords only for existing users. The record must be a result of Unchanged.
func (d Declaration) Pending(last Applied, existing Access, consent bool) (runs []Run) {
	users := existing.Users
	for _, run := range d.Runs {
		leftOut, done := last.Runs[run.ID]
		if !done {
			run = last.withoutSetPasswords(run, users)
			run.Since = last.since(run, existing)
			runs = append(runs, run)
			continue
		}
		if former := d.FormerSuperUsers(last); run.Prune && former != nil {
			whole := last.withoutSetPasswords(run, users).File
			runs = append(runs, Run{File: whole, Prune: true, Revoked: former})
		}
		var file partialFile
		_ = json.Unmarshal(run.File, &file) // The run has been applied, so its file is valid.
		maps.DeleteFunc(file.Users, func(name string, user map[string]string) bool {
			return user[passwordKey] == "" || last.hasSet(user) || !slices.Contains(users, name)
		})
		if !consent {
			leftOut = nil
		}
		file.keepSettings(leftOut)
		if len(file.Users)+len(file.Topics)+len(file.Settings) > 0 {
			text, _ := json.Marshal(file) // It has just been decoded.
			runs = append(runs, Run{File: text})
		}
	}
	return runs
}

// Only returns the run with some of its sections. Its File is nil if nothing remains.
func (run Run) Only(names ...string) Run {
	var sections map[string]json.RawMessage
	_ = json.Unmarshal(run.File, &sections) // Applying it reports what is wrong.
	maps.DeleteFunc(sections, func(name string, _ json.RawMessage) bool {
		return !slices.Contains(names, name)
	})
	run.File = nil
	if len(sections) > 0 {
		run.File, _ = json.Marshal(sections) // They have just been decoded.
	}
	return run
}

// Uncovered returns the settings in which the cluster now differs from the run, and which a consent
// to the named settings does not cover. It covers no value that has changed since, and no removal,
// which only the whole run can make. A part of the changes may delete records that the whole keeps.
func (run Run) Uncovered(named, now []Setting) []Setting {
	var file partialFile
	_ = json.Unmarshal(run.File, &file) // The run has been applied, so its file is valid.
	return slices.DeleteFunc(slices.Clone(now), func(s Setting) bool {
		settings := file.Settings
		if s.Topic != "" {
			settings = nil
			_ = json.Unmarshal(file.Topics[s.Topic]["settings"], &settings) // It may have none.
		}
		_, declared := settings[s.Key]
		return declared && slices.Contains(named, s)
	})
}

const (
	passwordKey = "passwordEnv"
	adminUser   = "admin"
)

func (a Applied) hasSet(user map[string]string) bool {
	return a.Passwords[user[passwordKey]] != nil
}

// withoutSetPasswords returns a run that sets no password and adds no user for a second time. An
// operator may have replaced that password, or removed its user, because it has leaked.
func (a Applied) withoutSetPasswords(run Run, existing []string) Run {
	var sections map[string]json.RawMessage
	var users map[string]map[string]string
	if json.Unmarshal(run.File, &sections) != nil ||
		json.Unmarshal(sections["users"], &users) != nil {
		return run // It has no users, or applying it reports what is wrong.
	}
	wasGranted := a.Granted.set()
	for name, user := range users {
		switch exists := slices.Contains(existing, name); {
		case user == nil:
		case !exists && (a.hasSet(user) || wasGranted[userFingerprint(name)]):
			delete(users, name)
			run.Removed = append(run.Removed, name)
		case a.hasSet(user):
			users[name] = nil
		}
	}
	if len(users) == 0 && run.Prune { // An empty section would prune nobody.
		users = map[string]map[string]string{adminUser: nil}
	}
	sections["users"], _ = json.Marshal(users) // Both have just been decoded.
	if run.Removed != nil && sections["rights"] != nil {
		sections["rights"] = withoutGrants(sections["rights"], run.Removed)
	}
	run.File, _ = json.Marshal(sections)
	return run
}

// withoutGrants leaves some users only their denials. A removed user may still be connected.
func withoutGrants(section json.RawMessage, users []string) json.RawMessage {
	var rights map[string][]map[string]json.RawMessage
	if json.Unmarshal(section, &rights) != nil {
		return section // Applying it reports what is wrong.
	}
	for _, user := range users {
		for _, key := range []string{user, "User:" + user} {
			if rules, has := rights[key]; has {
				rights[key] = slices.DeleteFunc(rules,
					func(rule map[string]json.RawMessage) bool { return rule["allow"] != nil })
			}
		}
	}
	section, _ = json.Marshal(rights) // It has just been decoded.
	return section
}

// The chart's run for the login of Prometheus.
const (
	metricsRun      = "metrics"
	metricsVariable = "PASSWORD_METRICS"
	// MetricsUser is the user that it adds.
	MetricsUser = "prometheus"
)

// DropsMetrics reports whether MetricsUser was added by the chart, and is no longer wanted.
func (d Declaration) DropsMetrics(last Applied) bool {
	_, added := last.Runs[metricsRun]
	return (added || last.Metrics) && !slices.ContainsFunc(d.Runs, func(run Run) bool {
		var file partialFile
		_ = json.Unmarshal(run.File, &file) // Applying it reports what is wrong.
		_, declared := file.Users[MetricsUser]
		return declared
	})
}

// A partialFile has the sections of a run of which a part may be applied again.
type partialFile struct {
	Topics   map[string]map[string]json.RawMessage `json:"topics,omitempty"`
	Settings map[string]json.RawMessage            `json:"settings,omitempty"`
	Users    map[string]map[string]string          `json:"users,omitempty"`
}

// keepSettings removes all other settings, and the topics that then have none.
func (f *partialFile) keepSettings(kept []Setting) {
	isKept := map[Setting]bool{}
	for _, s := range kept {
		isKept[Setting{Topic: s.Topic, Key: s.Key}] = true
	}
	filter := func(topic string, settings map[string]json.RawMessage) {
		maps.DeleteFunc(settings, func(key string, _ json.RawMessage) bool {
			return !isKept[Setting{Topic: topic, Key: key}]
		})
	}
	filter("", f.Settings)
	for name, topic := range f.Topics {
		var settings map[string]json.RawMessage
		_ = json.Unmarshal(topic["settings"], &settings) // A topic may have none.
		filter(name, settings)
		if len(settings) == 0 {
			delete(f.Topics, name)
			continue
		}
		topic["settings"], _ = json.Marshal(settings) // They have just been decoded.
	}
}
