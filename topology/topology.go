package topology

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"oncelog/topology/internal/lane"
)

// A Topology is a named set of stages. Define it with [Between], [Stage] and [Outside] from one
// goroutine, then call [Topology.Run], which also reports mistakes in the definition.
type Topology struct {
	name    string
	options Options
	plan    lane.Plan
	topics  map[string]bool // the topics that the topology creates
	timers  map[string]any  // by stage, a *func(*Tx[S], string) error
	err     error           // first mistake in the definition
}

// New returns an empty topology. Its name is its consumer group and the prefix of its topics.
// Processes that run a topology of the same name share its work.
func New(name string, options Options) *Topology {
	t := &Topology{name: name, options: options.withDefaults(), topics: map[string]bool{}}
	t.timers = map[string]any{}
	t.plan.Streams = map[string]int32{}
	t.plan.Bundled = map[string]int32{}
	t.err = cmp.Or(checkName(name), t.options.validate())
	return t
}

// Name returns the name of the topology.
func (t *Topology) Name() string { return t.name }

var legalName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

func checkName(name string) error {
	if !legalName.MatchString(name) || name == "." || name == ".." {
		return fmt.Errorf("name %q is not valid; use 1 to 249 of a-z A-Z 0-9 . _ -", name)
	}
	return nil
}

// Fail notes a mistake in the definition, which Run then returns. It is for packages that add
// stages.
func (t *Topology) Fail(err error) { t.fail(err) }

func (t *Topology) fail(err error) { t.err = cmp.Or(t.err, err) }

// reserve returns the name of a topic that belongs to the topology.
func (t *Topology) reserve(name string) string {
	topic := t.name + "-" + name
	t.fail(cmp.Or(checkName(name), checkName(topic)))
	if t.topics[topic] {
		t.fail(fmt.Errorf("name %q is used twice; each stage and stream needs its own", name))
	}
	t.topics[topic] = true
	return topic
}

// Plan returns the definition in the form that package topologytest runs. Other programs have no
// use for it, and its type may change.
func (t *Topology) Plan() (*lane.Plan, error) {
	if t.err == nil && len(t.plan.Stages) == 0 {
		return nil, errors.New("there are no stages; call Stage before Run")
	}
	return &t.plan, t.err
}
