package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"oncelog/internal/admin"
	"oncelog/internal/declare"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// maxRounds ends a contest with another command that applies a different file.
const maxRounds = 10

// ErrUndone is the error of a run that would have to give access which has ended while it ran.
var ErrUndone = errors.New("another client has just ended this access")

// A Run applies one file. It is owned by one goroutine.
type Run struct {
	Admin     admin.Admin
	File      *declare.File
	Passwords map[string]string // by user
	Options   declare.Options

	// Deletions says of each topic that the run has deleted whether it can be undeleted.
	Deletions map[string]report.Deletion

	unsent map[string]bool // the subjects of the plan's changes that give access
}

// Prepare returns the plan, once the cluster has checked all that it can check without a change.
func (r *Run) Prepare(ctx context.Context) (declare.Plan, error) {
	// A caller without the right to ask learns of a mirror from its refusals.
	m, _ := survey.DescribeMirror(ctx, r.Admin.Cluster())
	if m.Phase != "" && m.Phase != report.MirrorPromoted {
		return declare.Plan{}, errors.New("this cluster is a mirror, which takes its topics and " +
			`rights from its source: apply the file there, or after "oncelog mirror promote"`)
	}
	plan, err := r.plan(ctx)
	if err != nil {
		return plan, err
	}
	return plan, r.sendAll(ctx, plan, validate)
}

func (r *Run) plan(ctx context.Context) (declare.Plan, error) {
	state, err := read(ctx, r.Admin, r.File)
	if err == nil && (r.File.Has(declare.Users) || r.File.Has(declare.Rights)) {
		err = r.readAccess(ctx, state)
	}
	if err != nil {
		return declare.Plan{}, err
	}
	return declare.NewPlan(r.File, state, r.Options)
}

// Execute makes the changes of a prepared plan. It succeeds only if a new comparison then finds no
// difference. Another command may have made some changes first, so Execute goes on after a refusal
// as long as there is progress. It makes no change that needs consent, unless the plan has it,
// and gives each access only once.
func (r *Run) Execute(ctx context.Context, plan declare.Plan) error {
	approved := identities(plan)
	r.unsent = map[string]bool{}
	for _, c := range plan.Changes() {
		r.unsent[c.Subject()] = c.GivesAccess()
	}
	for round := 1; ; round++ {
		refusal := r.sendAll(ctx, plan, execute)
		rest, err := r.plan(ctx)
		if err != nil {
			return cmp.Or(refusal, err)
		}
		if len(rest.Steps) == 0 {
			r.awaitTopics(ctx, plan)
			return nil
		}
		remaining := identities(rest)
		hasProgress := slices.ContainsFunc(plan.Changes(),
			func(c declare.Change) bool { return !remaining[identify(c)] })
		changes := rest.Changes()
		for _, c := range changes {
			if c.GivesAccess() && !r.unsent[c.Subject()] {
				return fmt.Errorf("%.400s: %w", c.Subject(), ErrUndone)
			}
		}
		unapproved := slices.IndexFunc(changes,
			func(c declare.Change) bool { return c.NeedsConsent() && !approved[identify(c)] })
		if !hasProgress || unapproved >= 0 || round == maxRounds {
			return cmp.Or(refusal, fmt.Errorf("%.400s still differs: another client changes it, "+
				"or this user may not describe it", changes[max(unapproved, 0)].Subject()))
		}
		plan = rest
	}
}

// An identity is equal for the same change in two plans.
type identity struct {
	line    string
	topicID [16]byte
}

func identify(c declare.Change) identity { return identity{c.String(), c.TopicID} }

func identities(plan declare.Plan) map[identity]bool {
	set := map[identity]bool{}
	for _, c := range plan.Changes() {
		set[identify(c)] = true
	}
	return set
}

// awaitTopics waits until all nodes know the last new topic, and so the earlier topics too.
func (r *Run) awaitTopics(ctx context.Context, plan declare.Plan) {
	for _, c := range slices.Backward(plan.Changes()) {
		isNew := c.Kind == declare.KindTopic && c.Action == declare.Add
		if isNew || c.Kind == declare.KindPartitions {
			survey.AwaitTopic(ctx, r.Admin.Cluster(), c.Name, max(c.Partitions, 1))
			return
		}
	}
}
