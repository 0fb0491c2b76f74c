package rolling

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	pollInterval = 200 * time.Millisecond
	// lookTime limits one look at the cluster, whose node may be the one that restarts.
	lookTime = 8 * time.Second
)

// Options describe a restart.
type Options struct {
	Cluster survey.Cluster
	Nodes   []int32       // nil for all
	Needed  bool          // only the nodes with a newer program or newer settings
	DryRun  bool          // only check
	Timeout time.Duration // for each node
	Waiting func(reason string)
	Done    func(Step)
}

// A Step is the restart of one node.
type Step struct {
	Node    int32    `json:"node"`
	Version string   `json:"version"`  // after the restart; "" in a dry run of an earlier release
	Applied []string `json:"settings"` // those that have changed
	Millis  int64    `json:"ms"`
}

// A view is the cluster at one time.
type view struct {
	nodes    []report.ManagedNode // nil for a single node
	settings report.Settings      // empty if every broker runs an earlier release
	broker   int32                // takes the commands
}

func look(ctx context.Context, c survey.Cluster) (v view, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	v.settings, v.broker, err = survey.DescribeSettings(ctx, c, "")
	if err != nil && !errors.Is(err, survey.ErrEarlierRelease) {
		return v, err
	}
	m, failure := survey.DescribeManagement(ctx, c, "")
	v.nodes = m.Nodes
	if failure != nil || len(m.Nodes) > 0 {
		return v, failure
	}
	return v, err
}

// node returns the report of a node.
func (v *view) node(id int32) report.NodeSettings {
	return *cmp.Or(v.settings.Node(id), &report.NodeSettings{Node: id, Earlier: true})
}

func (v *view) ids() (ids []int32) {
	for _, n := range v.nodes {
		ids = append(ids, n.ID)
	}
	if ids == nil {
		ids = append(ids, v.settings.Nodes[0].Node)
	}
	return ids
}

// A downError is a node that does not come back by waiting.
type downError int32

func (e downError) Error() string {
	return fmt.Sprintf(`node %d is down: start it, or run "oncelog node remove %[1]d"`, int32(e))
}

// checkWhole returns why no node may stop now.
func checkWhole(nodes []report.ManagedNode) error {
	for _, n := range nodes {
		if !n.Up {
			return downError(n.ID)
		}
	}
	for _, n := range nodes {
		if n.Lagging > 0 {
			return fmt.Errorf("node %d has %s out of sync", n.ID, prose.Count(n.Lagging, "replica"))
		}
	}
	return nil
}

type run struct {
	Options
	id string
}

// Run restarts the nodes, and returns its steps, also after an error.
func Run(ctx context.Context, o Options) ([]Step, error) {
	r := &run{o, rand.Text()}
	steps := []Step{}
	order, err := r.plan(ctx)
	if err != nil {
		return steps, fmt.Errorf("no node was restarted: %w", err)
	}
	for i, n := range order {
		step := Step{Node: n.Node, Version: cmp.Or(n.Installed, n.Version), Applied: n.Pending()}
		if !o.DryRun {
			err = r.restart(ctx, &step)
		}
		if err != nil {
			return steps, fmt.Errorf("%w; not finished: %s", err, survey.NodeList(idsOf(order[i:])))
		}
		steps = append(steps, step)
		o.Done(step)
	}
	if len(order) > 1 && !o.DryRun {
		req := &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 10_000}
		// The controller returns the leaderships later in any case.
		_, _ = req.RequestWith(ctx, survey.At(o.Cluster, survey.AnyNode))
	}
	return steps, nil
}

func idsOf(nodes []report.NodeSettings) (ids []int32) {
	for _, n := range nodes {
		ids = append(ids, n.Node)
	}
	return ids
}

// plan returns the nodes in their order, once each has agreed to restart.
func (r *run) plan(ctx context.Context) (order []report.NodeSettings, _ error) {
	v, err := look(ctx, r.Cluster)
	if err != nil {
		return nil, err
	}
	if err := checkWhole(v.nodes); errors.As(err, new(downError)) {
		return nil, err
	}
	for _, id := range r.Nodes {
		if !slices.Contains(v.ids(), id) {
			return nil, fmt.Errorf("the cluster has no node %d", id)
		}
	}
	for _, id := range v.ids() {
		n := v.node(id)
		if r.Nodes != nil && !slices.Contains(r.Nodes, id) ||
			r.Needed && n.Error == "" && n.Problem == "" && !n.Earlier && !n.NeedsRestart() {
			continue
		}
		order = append(order, n)
		if n.Earlier {
			continue
		}
		trial := report.Restart{Node: id, Started: n.Started, DryRun: true}
		if err := survey.Send(ctx, r.Cluster, v.broker, report.OpRestart, trial, nil); err != nil {
			return nil, err
		}
	}
	quorum, _ := survey.DescribeQuorum(ctx, r.Cluster) // Any order is safe.
	if i := slices.Index(idsOf(order), quorum.Leader); i >= 0 {
		order = append(slices.Delete(slices.Clone(order), i, i+1), order[i])
	}
	return order, nil
}

// await repeats a check on new views until it passes, or finds a node down that is not restarting.
func (r *run) await(ctx context.Context, restarting int32, check func(*view) error) error {
	var last error
	for {
		v, err := look(ctx, r.Cluster)
		if err == nil {
			err = check(&v)
		}
		down, isDown := errors.AsType[downError](err)
		if err == nil || isDown && restarting < 0 {
			return err
		}
		if isDown && int32(down) == restarting {
			err = fmt.Errorf("node %d is starting", restarting)
		}
		if ctx.Err() == nil {
			last = err
			r.Waiting(err.Error())
		}
		if !sleep.For(ctx, pollInterval) {
			return fmt.Errorf("%w while waiting, because %v", context.Cause(ctx), cmp.Or(last, err))
		}
	}
}

func (r *run) restart(ctx context.Context, step *Step) error {
	ctx, cancel := context.WithTimeoutCause(ctx, r.Timeout, errors.New("timed out"))
	defer cancel()
	id := step.Node
	var before report.NodeSettings
	var refusal error
	err := r.await(ctx, -1, func(v *view) error {
		before = v.node(id)
		if err := checkWhole(v.nodes); err != nil {
			return err
		}
		if before.Earlier {
			return invite(ctx, r.Cluster, id, true)
		}
		if before.Error != "" {
			return fmt.Errorf("node %d: %s", id, before.Error)
		}
		var result report.RestartResult
		request := report.Restart{Node: id, Started: before.Started, Run: r.id}
		refusal = survey.Send(ctx, r.Cluster, v.broker, report.OpRestart, request, &result)
		if result.Busy {
			return errors.New("another command is restarting nodes")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if before.Earlier {
		defer withdraw(ctx, r.Cluster, id)
	}
	began := time.Now()
	defer func() { step.Millis = time.Since(began).Milliseconds() }()
	var unchanged bool
	err = r.await(ctx, id, func(v *view) error {
		n := v.node(id)
		step.Version = n.Version
		isSame := n.Error == "" && !n.Earlier && n.Started.Equal(before.Started)
		// The answer to a request may have been lost in the restart that it has caused.
		unchanged = refusal != nil && isSame && time.Since(began) > lookTime/4
		switch {
		case unchanged:
			return nil
		case n.Earlier:
			return fmt.Errorf("node %d runs v0.5.0 or earlier: install the new package there, or "+
				"restart that node yourself now", id)
		case isSame || n.Error != "" || !n.Ready:
			return downError(id)
		}
		return checkWhole(v.nodes)
	})
	if unchanged {
		return refusal
	}
	return err
}
