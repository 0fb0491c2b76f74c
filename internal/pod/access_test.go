package pod

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/security"
)

// A model is a cluster with its pod 0.
type model struct {
	t      *testing.T
	record Applied
	users  map[string][]int8
	acls   map[security.ACL]bool

	crashes bool // the pod cannot record the outcome of a failure
}

func newModel(t *testing.T) *model {
	return &model{t: t, users: map[string][]int8{}, acls: map[security.ACL]bool{}}
}

func (m *model) access() Access {
	return Access{
		Users: slices.Collect(maps.Keys(m.users)), ACLs: slices.Collect(maps.Keys(m.acls)),
	}
}

func (m *model) decode(data []byte) *declare.File {
	file, err := declare.Decode(data)
	if err != nil {
		m.t.Fatalf("%s: %v", data, err)
	}
	return file
}

// release applies d as pod 0 does, but fails after a number of changes. A negative number is none.
func (m *model) release(d Declaration, failsAfter int) {
	before := m.access()
	last := d.Unchanged(d.Noticing(m.record, before))
	m.record = d.Intending(last, before)
	runs := map[string][]Setting{}
	for _, run := range d.Runs {
		runs[run.ID] = nil
	}
	for _, run := range d.Pending(last, before, false) {
		for _, c := range m.plan(run) {
			if failsAfter == 0 && !m.crashes {
				m.record = d.Observed(last, before, m.access())
			}
			if failsAfter == 0 {
				return
			}
			failsAfter--
			m.execute(c)
		}
	}
	m.record = d.Record(d.Observed(last, before, m.access()), "", runs)
	m.record.Earlier = nil // Only the users and ACLs are under test.
	m.record.Passwords = nil
}

func (m *model) plan(run Run) []declare.Change {
	o := declare.Options{Prune: run.Prune}
	if run.Since != nil {
		o.Since = m.decode(run.Since)
	}
	users := maps.Clone(m.users)
	users[adminUser] = nil
	plan, err := declare.NewPlan(m.decode(run.File), &declare.State{
		Users: users, ACLs: m.access().ACLs, MaxACLs: 100, Authorizer: &security.Authorizer{},
	}, o)
	if err != nil {
		m.t.Fatal(err)
	}
	return plan.Changes()
}

func (m *model) execute(c declare.Change) {
	switch {
	case c.Kind == declare.KindUser && c.Action == declare.Remove:
		delete(m.users, c.Name)
	case c.Kind == declare.KindUser:
		m.users[c.Name] = nil
	case c.Action == declare.Remove:
		delete(m.acls, c.ACL)
	default:
		m.acls[c.ACL] = true
	}
}

// randomDeclaration has some of three users, and some of three grants and three denials.
func randomDeclaration(r *rand.Rand, id int, prune bool) Declaration {
	users := map[string]any{adminUser: nil}
	rules := []any{}
	var d Declaration
	for _, name := range []string{"a", "b", "c"} {
		if r.IntN(2) == 0 {
			users[name] = map[string]string{passwordKey: name}
		}
		for _, verb := range []string{"allow", "deny"} {
			if r.IntN(2) == 0 {
				rules = append(rules, map[string]any{verb: "describe", "resources": name})
			}
		}
	}
	file, _ := json.Marshal(map[string]any{"users": users, "rights": map[string]any{"app": rules}})
	d.Runs = []Run{{ID: fmt.Sprint(id), File: file, Prune: prune}}
	return d
}

func TestEachReleaseIsReachedUnlessAnOperatorIntervenes(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newModel(t)
		for step := range 20 {
			d := randomDeclaration(r, step, true)
			m.release(d, r.IntN(4))
			if r.IntN(2) == 0 {
				continue // The next release replaces one that has failed.
			}
			m.release(d, -1)
			print := func(a Access) []string {
				return slices.Sorted(slices.Values(slices.Concat(a.usersAndGrants(), a.denials())))
			}
			if want := accessOf(d.Runs...); !slices.Equal(print(m.access()), print(want)) {
				t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, m.access(), want)
			}
		}
	}
}

func TestNoReleaseUndoesWhatAnOperatorHasEnded(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newModel(t)
		var ended, denied fingerprints
		for step := range 20 {
			m.crashes = r.IntN(2) == 0
			m.release(randomDeclaration(r, step, r.IntN(2) == 0), r.IntN(8)-4)
			now := m.access()
			if ended.within(now.usersAndGrants()) != nil || denied.without(now.denials()) != nil {
				t.Fatalf("seed %d, step %d: access has returned in %v", seed, step, now)
			}
			name := string(rune('a' + r.IntN(3)))
			rule := fmt.Sprintf(`{"rights": {"app": [{%q: "describe", "resources": %q}]}}`,
				[]string{"allow", "deny"}[r.IntN(2)], name)
			acl := accessOf(Run{File: []byte(rule)}).ACLs[0]
			_, exists := m.users[name]
			switch isGrant := acl.Permission == kmsg.ACLPermissionTypeAllow; {
			case exists && r.IntN(4) == 0:
				delete(m.users, name)
				ended = append(ended, userFingerprint(name))
			case isGrant && m.acls[acl]:
				delete(m.acls, acl)
				ended = append(ended, aclFingerprint(acl))
			case !isGrant && !m.acls[acl]:
				m.acls[acl] = true
				denied = append(denied, aclFingerprint(acl))
			}
		}
	}
}

func TestRollbackReturnsNoWiderFormOfARevokedGrant(t *testing.T) {
	granting := func(user, action string) Declaration {
		return Declaration{Runs: []Run{{ID: user + action, Prune: true, File: fmt.Appendf(nil,
			`{"rights": {%q: [{"allow": %q, "resources": "a", "exact": true}],
			"other": [{"allow": %[2]q, "resources": "b", "exact": true}]}}`, user, action)}}}
	}
	for _, c := range []struct {
		first, second string
		want          int
	}{{"bob", "bob", 1}, {"*", "bob", 1}, {"bob", "*", 0}} {
		m := newModel(t)
		m.release(granting(c.first, "all"), -1)
		m.release(granting(c.second, "describe"), -1)
		maps.DeleteFunc(m.acls, func(a security.ACL, _ bool) bool { return a.Resource.Name == "a" })
		m.release(granting(c.first, "all"), -1)
		if len(m.acls) != c.want {
			t.Errorf("%+v: the rollback leaves %v", c, m.acls)
		}
	}
}

func TestPasswordThatWasSetByHandOutlastsAnInterruptionAndARollback(t *testing.T) {
	first := withPasswords("A=a", "B=b")
	second := withPasswords("A=new", "B=new")
	having := func(alice, bob string) Access {
		return Access{
			Users:    []string{"alice", "bob"},
			Versions: map[string]string{"alice": alice, "bob": bob},
		}
	}
	before := having("1", "1")
	last := second.Unchanged(second.Noticing(first.Record(Applied{}, "1", nil), before))
	interrupted := second.Intending(last, before)
	done := second.Record(second.Observed(last, before, having("2", "2")), "2", nil)
	failed := second.Attempted(second.Observed(last, before, before), before, nil)
	ended := first.Forget(done, before.Users)
	var none Declaration
	dropped := none.Record(none.Unchanged(none.Noticing(ended, having("by hand", "2"))), "3", nil)
	dropped.Versions = nil // The run has pruned both users.
	for name, c := range map[string]struct {
		d    Declaration
		last Applied
		now  Access
	}{
		"an interruption": {second, interrupted, having("by hand", "1")},
		"a failure":       {second, failed, having("by hand", "1")},
		"a rollback":      {first, ended, having("by hand", "2")},
		"a pruning":       {first, dropped, having("", "")},
	} {
		next := c.d.Unchanged(c.d.Noticing(c.last, c.now))
		if got := passwordsSet(c.d, next, before.Users...); got != "bob" {
			t.Errorf("after %s, it sets the passwords of %q", name, got)
		}
	}
}

func TestRemovedUserGetsNoGrantAndStopsNoPruning(t *testing.T) {
	d := Declaration{Env: []string{"A=a"}, Runs: []Run{{ID: "second", Prune: true,
		File: json.RawMessage(`{"users":{"alice":{"passwordEnv":"A"}},"rights":{"alice":[` +
			`{"allow":"read","resources":"a"},{"deny":"all","resources":"b"}]}}`),
	}}}
	last := d.Record(Applied{}, "1", map[string][]Setting{"first": nil})
	const want = `{"rights":{"alice":[{"deny":"all","resources":"b"}]},"users":{"admin":null}}`
	for _, d.Env[0] = range []string{"A=a", "A=new"} {
		run := d.Pending(d.Unchanged(last), Access{Users: []string{"admin", "bob"}}, false)[0]
		if got := string(run.File); got != want {
			t.Errorf("with %s: got %s, want %s", d.Env[0], got, want)
		}
	}
}

func TestOnlyANewLoginForMetricsIsAddedAgain(t *testing.T) {
	d := Declaration{Env: []string{metricsVariable + "=m"}, Runs: []Run{{ID: metricsRun,
		File: json.RawMessage(`{"users": {"prometheus": {"passwordEnv": "PASSWORD_METRICS"}},
			"rights": {"prometheus": [{"allow": "describe", "resources": "cluster:"}]}}`)}}}
	r := declared(keptRecord{Serial: 1, Given: []int64{1}}, d, Applied{})
	if left := r.WithoutMetrics(accessOf(d.Runs...)).Granted; left != nil {
		t.Errorf("after its removal, the record has %v", left)
	}
	back := r.forCluster("own", 1, false)
	for password, want := range map[string]int{"m": 0, "renewed": 1} {
		d.Env[0] = metricsVariable + "=" + password
		m := newModel(t)
		m.record = back
		m.release(d, -1)
		if len(m.users) != want || len(m.acls) != want {
			t.Errorf("with the password %s, the cluster gets %v", password, m.access())
		}
	}
}

func TestFingerprintsKeepTheNewest(t *testing.T) {
	var f fingerprints
	for i := range maxFingerprints {
		f = append(f, fmt.Sprint(i))
	}
	next := f.with(fingerprints{"new", "0"})
	if lost := f.without(next); len(next) != len(f) || !slices.Equal(lost, fingerprints{"1"}) {
		t.Errorf("it keeps %d, and forgets %v", len(next), lost)
	}
}

func TestPrunedLoginIsToldFromALaterOneOfItsName(t *testing.T) {
	d := Declaration{Runs: []Run{{Prune: true, File: []byte(`{"users": {"admin": null}}`)}}}
	eve := func(version string) Access {
		return Access{Users: []string{"eve"}, Versions: map[string]string{"eve": version}}
	}
	last := d.Noticing(d.Observed(Applied{}, eve("pruned"), Access{}), eve("later"))
	for version, want := range map[string]int{"pruned": 1, "later": 0} {
		if got := last.Revived(eve(version)).Users; len(got) != want {
			t.Errorf("with the %s login, it removes %v", version, got)
		}
	}
}
