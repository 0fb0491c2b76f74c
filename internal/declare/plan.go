package declare

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/config"
)

// Options modify a plan.
type Options struct {
	Prune bool // remove what the sections of the file lack
	// KeepTopics exempts topics from Prune, but not their settings. It also accepts a topic that
	// has more partitions than the file.
	KeepTopics  bool
	KeepRecords bool // leave out the changes that may delete records
	// Since, if not nil, is the file that was applied before. The plan then adds only grants that
	// Since lacks, and removes only denials that it has. So access that was ended stays ended.
	Since *File
	// OnlyRevoke limits a plan to removing the passwords and the grants of these users.
	OnlyRevoke []string
}

// A Plan takes a cluster to the state of a file.
type Plan struct {
	// Steps must be executed in order. No step is empty.
	Steps []Step
	Notes []string // sentences about differences that stay
}

// A Step has changes of one kind, which one request may carry. A step that is too large for that
// must keep its order. In a step of topics, users or rights, either all changes are removals or
// none is.
type Step []Change

// Changes returns those of all steps.
func (p Plan) Changes() []Change { return slices.Concat(p.Steps...) }

// A planner is owned by one call of NewPlan.
type planner struct {
	Options
	file  *File
	state *State
	notes []string
	err   error // the first refusal

	keepsOldPolicy bool // a change of defaultPolicy is left out
}

// NewPlan compares a file with a cluster. Its error is the first [Problem].
//
// Rights come first, so that no new topic or user exists without its denials. Settings that keep
// records come before the topics, which inherit them. Settings that may delete records come after
// the topics, whose own values may protect them. Topics are deleted only if all else has succeeded.
func NewPlan(f *File, s *State, o Options) (Plan, error) {
	p := planner{Options: o, file: f, state: s}
	for _, section := range f.Empty {
		if o.Prune {
			p.notef("The section %s is empty, so --prune leaves it alone.", section)
		}
	}
	granted, revoked := p.rights()
	passwords, removedUsers := p.users()
	if o.OnlyRevoke != nil {
		return p.revocations(removedUsers, revoked)
	}
	early, late := p.settings()
	t := p.topics(late)
	quotas := p.quotas()
	return p.plan(granted, removedUsers, revoked, early, t.created, t.altered, t.grown, late,
		t.alteredLate, quotas, passwords, t.deleted)
}

func (p *planner) plan(steps ...Step) (Plan, error) {
	if p.err != nil {
		return Plan{}, p.err
	}
	return Plan{slices.DeleteFunc(steps, func(s Step) bool { return len(s) == 0 }), p.notes}, nil
}

// revocations returns the plan for OnlyRevoke.
func (p *planner) revocations(users, rights Step) (Plan, error) {
	isOther := func(user string) bool {
		user = strings.TrimPrefix(user, userPrefix)
		return !slices.Contains(p.OnlyRevoke, user) &&
			!slices.Contains(p.OnlyRevoke, userPrefix+user)
	}
	users = slices.DeleteFunc(users, func(c Change) bool { return isOther(c.Name) })
	rights = slices.DeleteFunc(rights,
		func(c Change) bool { return c.ACL.Permission != allow || isOther(c.ACL.Principal) })
	p.err = nil // It was about the whole file.
	before := setOf(p.state.ACLs)
	after := before
	for _, c := range rights {
		after = after.Without(c.ACL)
	}
	if len(rights) > 0 {
		p.checkOpenings(rights, after)
		p.checkCaller(before, after)
	}
	return p.plan(users, rights)
}

func (p *planner) notef(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (p *planner) refusef(line int, format string, args ...any) {
	if p.err == nil {
		p.err = problemf(line, format, args...)
	}
}

func (p *planner) prunes(section string) bool { return p.Prune && p.file.Has(section) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// settings returns the changes that keep records, and those that may delete some.
func (p *planner) settings() (early, late Step) {
	var changes []Change
	for _, key := range sortedKeys(p.file.Settings) {
		want := p.file.Settings[key]
		have, isSet := p.state.Settings[key]
		def, _ := config.BrokerDef(key)
		if want.Text == nil || isSet && same(def, have, *want.Text) {
			continue
		}
		c := Change{Action: Add, Kind: KindSetting, Name: key, To: want.Text, Line: want.Line}
		if isSet {
			c.Action = Alter
			c.From = new(conceal(canonical(def, have)))
		}
		changes = append(changes, c)
	}
	prune := p.prunes(Settings)
	for _, key := range sortedKeys(p.state.Settings) {
		have := p.state.Settings[key]
		if _, wanted := p.file.Settings[key]; prune && !wanted && prunes(key, have) {
			changes = append(changes,
				Change{Action: Remove, Kind: KindSetting, Name: key, From: &have})
		}
	}
	for _, c := range changes {
		c.Risk = p.state.riskOfSetting(c.Name, c.To)
		if c.Risk != "" && c.Action == Add {
			c.From = p.state.replaced(c.Name, *c.To)
		}
		if c.Risk == "" {
			early = append(early, c)
		} else if !p.withholds(c) {
			late = append(late, c)
		} else if c.Name == defaultPolicy {
			p.keepsOldPolicy = true
		}
	}
	return early, late
}

func (p *planner) quotas() (step Step) {
	change := func(action Action, l Limit) Change {
		return Change{
			Action: action, Kind: KindQuota, Name: l.Entity.String(), Key: l.Key, Entity: l.Entity,
		}
	}
	for l, want := range p.file.Quotas {
		have, isSet := p.state.Quotas[l]
		if isSet && have == want.Value {
			continue
		}
		c := change(Add, l)
		c.Line = want.Line
		c.Rate = want.Value
		c.To = new(formatQuota(want.Value))
		if isSet {
			c.Action = Alter
			c.From = new(formatQuota(have))
		}
		step = append(step, c)
	}
	prune := p.prunes(Quotas)
	for l, have := range p.state.Quotas {
		if _, wanted := p.file.Quotas[l]; prune && !wanted {
			c := change(Remove, l)
			c.From = new(formatQuota(have))
			step = append(step, c)
		}
	}
	slices.SortFunc(step, func(a, b Change) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key))
	})
	return step
}
