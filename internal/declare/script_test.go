package declare

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"oncelog/security"
)

// TestScripts runs these commands on a model of a cluster:
//
//	cluster [open] [allow-if-no-acl] [caller=USER] [super=USER] [node=USER] [max-acls=N]
//	    starts a cluster that has what the input declares
//	store [topic=NAME] [node]
//	    stores the input's lines of KEY=VALUE, as Kafka's tools would, or adds a node with them
//	plan [prune] [keep-topics] [keep-records] [since=FILE] [other-password=USER]
//	    [half-password=USER]
//	    prints the plan for the input, and checks the invariants on a copy of the cluster
//	export
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := newState()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "cluster":
				s = startCluster(t, d)
			case "store":
				values := s.Settings
				if topic := argument(d, "topic"); topic != "" {
					values = s.Topics[topic].Own
				}
				if d.HasArg("node") {
					values = map[string]string{}
					s.NodeSettings = append(s.NodeSettings, values)
				}
				for line := range strings.Lines(d.Input) {
					key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
					values[key] = value
				}
			case "plan":
				return runPlan(t, d, clone(s))
			case "export":
				checkExport(t, s)
				return Export(s)
			default:
				d.Fatalf(t, "unknown command %s", d.Cmd)
			}
			return ""
		})
	})
}

var earlierFiles = map[string]string{
	"shop": `rights:
  alice: [{allow: describe, resources: [orders, old]}, {deny: describe, resources: [drafts]}]
  bob: [{allow: describe, resources: [orders]}]`,
}

func argument(d *datadriven.TestData, key string) string {
	arg, _ := d.Arg(key)
	return strings.Join(arg.Vals, "")
}

func newState() *State {
	return &State{
		Topics: map[string]TopicState{}, Settings: map[string]string{}, Users: map[string][]int8{},
		Quotas: map[Limit]float64{}, Caller: security.Subject{Principal: "User:admin"},
		Authorizer: &security.Authorizer{SuperUsers: []string{"User:admin"}}, MaxACLs: 1 << 30,
	}
}

func startCluster(t *testing.T, d *datadriven.TestData) *State {
	s := newState()
	f, err := Decode([]byte(d.Input))
	if err != nil {
		t.Fatal(err)
	}
	for name := range f.Users {
		s.Users[name] = mechanisms
	}
	plan, err := NewPlan(f, s, Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range plan.Changes() {
		execute(s, c)
	}
	s.Authorizer.AllowIfNoACL = d.HasArg("allow-if-no-acl")
	s.Authorizer.SuperUsers = append(s.Authorizer.SuperUsers, userPrefix+argument(d, "super"))
	s.Nodes = []string{userPrefix + argument(d, "node")}
	d.MaybeScanArgs(t, "max-acls", &s.MaxACLs)
	if caller := argument(d, "caller"); caller != "" {
		s.Caller.Principal = userPrefix + caller
	}
	if d.HasArg("open") {
		s.Authorizer = nil
	}
	return s
}

func runPlan(t *testing.T, d *datadriven.TestData, s *State) string {
	if user := argument(d, "other-password"); user != "" {
		s.Users[user] = nil
	}
	if user := argument(d, "half-password"); user != "" {
		s.Users[user] = mechanisms[:1]
	}
	if user := argument(d, "node"); user != "" {
		s.Nodes = append(s.Nodes, userPrefix+user)
	}
	f, err := Decode([]byte(d.Input))
	if err != nil {
		return "invalid: " + err.Error()
	}
	o := Options{
		Prune: d.HasArg("prune"), KeepTopics: d.HasArg("keep-topics"),
		KeepRecords: d.HasArg("keep-records"),
	}
	if name := argument(d, "since"); name != "" {
		o.Since, err = Decode([]byte(earlierFiles[name]))
		if err != nil {
			t.Fatal(err)
		}
	}
	if user := argument(d, "only-revoke"); user != "" {
		o.OnlyRevoke = []string{user}
	}
	plan, err := NewPlan(f, s, o)
	if err != nil {
		return "refused: " + err.Error()
	}
	checkPlan(t, f, s, o, plan)
	var lines []string
	for _, c := range plan.Changes() {
		lines = append(lines, c.String())
	}
	if lines == nil {
		lines = []string{"no change"}
	}
	return strings.Join(append(lines, plan.Notes...), "\n")
}

func clone(s *State) *State {
	next := *s
	next.Topics = map[string]TopicState{}
	for name, topic := range s.Topics {
		topic.Own = maps.Clone(topic.Own)
		next.Topics[name] = topic
	}
	next.Settings = maps.Clone(s.Settings)
	next.Users = maps.Clone(s.Users)
	next.ACLs = slices.Clone(s.ACLs)
	next.Quotas = maps.Clone(s.Quotas)
	return &next
}

func store[K comparable, V any](m map[K]V, c Change, key K, value *V) {
	if c.Action == Remove {
		delete(m, key)
	} else {
		m[key] = *value
	}
}

// execute makes a change as a cluster would.
func execute(s *State, c Change) {
	switch c.Kind {
	case KindTopic:
		t := TopicState{
			Partitions: max(c.Partitions, 1), Replicas: max(c.Replicas, 1),
			Own: map[string]string{},
			Inherited: map[string]string{
				"cleanup.policy": "delete", "retention.ms": "604800000", "retention.bytes": "-1",
			},
		}
		maps.Copy(t.Own, c.Settings)
		store(s.Topics, c, c.Name, &t)
	case KindPartitions:
		t := s.Topics[c.Name]
		t.Partitions = c.Partitions
		s.Topics[c.Name] = t
	case KindTopicSetting:
		store(s.Topics[c.Name].Own, c, c.Key, c.To)
	case KindSetting:
		store(s.Settings, c, c.Name, c.To)
	case KindUser:
		store(s.Users, c, c.Name, &mechanisms)
	case KindQuota:
		store(s.Quotas, c, Limit{c.Entity, c.Key}, &c.Rate)
	case KindRight:
		s.ACLs = slices.DeleteFunc(s.ACLs, func(a security.ACL) bool { return a == c.ACL })
		if c.Action == Add {
			s.ACLs = append(s.ACLs, c.ACL)
		}
	}
}

// checkPlan executes a plan, and checks the invariants after each change.
func checkPlan(t *testing.T, f *File, before *State, o Options, plan Plan) {
	t.Helper()
	changes := plan.Changes()
	after := clone(before)
	for _, c := range changes {
		execute(after, c)
		if c.Action == Remove && !o.Prune {
			t.Errorf("without Prune: %s", c)
		}
	}
	s := clone(before)
	for i, c := range changes {
		execute(s, c)
		checkNoOpening(t, before, s, after)
		// One request carries the rights, so no run begins between them.
		rest, err := NewPlan(f, s, o)
		isInsideRights := c.Kind == KindRight && i+1 < len(changes) &&
			changes[i+1].Kind == KindRight
		left := len(changes) - i - 1
		if !isInsideRights && (err != nil || len(rest.Changes()) != left) {
			t.Errorf("after %s: got %v and %v, want %d changes", c, rest.Changes(), err, left)
		}
	}
	checkExport(t, after)
}

// checkNoOpening tries each principal on each resource that an ACL names.
func checkNoOpening(t *testing.T, before, halfway, after *State) {
	t.Helper()
	sets := []*security.ACLSet{setOf(before.ACLs), setOf(halfway.ACLs), setOf(after.ACLs)}
	acls := slices.Concat(before.ACLs, after.ACLs)
	for _, a := range acls {
		for _, b := range append(acls, security.ACL{Principal: "User:stranger"}) {
			allows := func(i int) bool {
				who := security.Subject{Principal: b.Principal}
				return before.Authorizer.Authorize(sets[i], who, a.Operation, a.Resource).Allowed
			}
			if allows(1) && !allows(0) && !allows(2) {
				t.Errorf("only halfway, %s has the right of %v", b.Principal, a)
			}
		}
	}
}

func checkExport(t *testing.T, s *State) {
	t.Helper()
	text := Export(s)
	f, err := Decode([]byte(text))
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	plan, err := NewPlan(f, s, Options{Prune: true})
	if err != nil || len(plan.Steps) > 0 || !f.Whole {
		t.Fatalf("got %v and %v for\n%s", plan.Steps, err, text)
	}
	for _, a := range s.ACLs {
		if _, has := f.ACLs[a]; !has {
			t.Fatalf("%v is not in\n%s", a, text)
		}
	}
}
