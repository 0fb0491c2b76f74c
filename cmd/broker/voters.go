package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/survey"
	"oncelog/tools"
)

// voterTimeout is how long a change of the voters waits for a node to catch up.
const voterTimeout = time.Minute

const staticDetails = `The first change makes a static quorum dynamic (kraft.version=1), which cannot
be undone. The user needs ALTER on the cluster.`

func clusterAddVoterCommand() command {
	return command{
		name:    "cluster add-voter",
		usage:   "ID [flags]",
		summary: "add a controller to the voters",
		details: `The node must be running, with the role controller. The command waits up to a
minute for it to catch up. A quorum of three tolerates the loss of one voter,
and a quorum of five the loss of two. A quorum of two tolerates no loss, so
start both new nodes before you add the first.

` + staticDetails,
		setup: voterChange{adds: true}.setup,
	}
}

func clusterRemoveVoterCommand() command {
	return command{
		name:    "cluster remove-voter",
		usage:   "ID [flags]",
		summary: "remove a controller from the voters",
		details: `The node may be down. If it runs, it goes on as an observer, and as a broker if
it is one. The active controller hands over first. A removal that would leave no
running majority is refused.

` + staticDetails,
		setup: voterChange{}.setup,
	}
}

// nodeArgument parses the only argument of a command.
func nodeArgument(args []string) (int32, error) {
	if len(args) != 1 {
		return 0, errors.New("expected the id of one node")
	}
	id, err := strconv.ParseUint(args[0], 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%q is not a node id", args[0])
	}
	return int32(id), nil
}

// A voterChange adds or removes one voter.
type voterChange struct {
	adds   bool
	id     int32
	target *target
}

func (v voterChange) setup(p *process, fs *flag.FlagSet) func([]string) int {
	v.target = new(target)
	v.target.defineDestructive(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		var err error
		v.id, err = nodeArgument(args)
		if err != nil {
			return p.usageError("%v", err)
		}
		return p.untilSignal(v.target, func(ctx context.Context, admin tools.Admin) error {
			voters, changed, err := v.run(ctx, p, admin.Cluster())
			if err != nil {
				return err
			}
			result := map[string]any{"node": v.id, "changed": changed, "voters": voters}
			return p.show(*asJSON, result, func(w io.Writer) { v.print(w, voters, changed) })
		})
	}
}

func (v voterChange) run(
	ctx context.Context, p *process, c survey.Cluster,
) (voters []int32, changed bool, err error) {
	limited, cancel := context.WithTimeout(ctx, 2*survey.NodeTimeout)
	defer cancel()
	q, err := survey.DescribeQuorum(limited, c)
	if errors.Is(err, context.DeadlineExceeded) || kerr.IsRetriable(err) {
		return nil, false,
			fmt.Errorf("no controller answers; a controller needs a majority of the "+
				"voters: %w", err)
	}
	if err != nil {
		return nil, false, fmt.Errorf("asking the controller for the voters: %w", err)
	}
	change := survey.AddVoter
	voters = q.Voters()
	switch {
	case !v.adds && q.Member(v.id) == nil:
		err = fmt.Errorf("the cluster has no node %d; the voters are %s", v.id, nodesCell(voters))
	case slices.Contains(voters, v.id) == v.adds:
		return voters, false, nil
	case v.adds:
		err = q.CheckAddVoter(v.id)
	case len(voters) == 1:
		err = fmt.Errorf("node %d is the only voter: add another first", v.id)
	default:
		change = survey.RemoveVoter
		err = v.target.confirm(p, "Remove node %d from the voters %s?", v.id, nodesCell(voters))
	}
	if err == nil && !q.Dynamic() {
		err = v.target.confirm(p, "Make the static quorum dynamic for good?")
		if err == nil {
			err = survey.MakeQuorumDynamic(ctx, c)
		}
		if err == nil {
			p.notef("The quorum is now dynamic (kraft.version=1).")
		}
	}
	if err != nil {
		return nil, false, err
	}
	limited, cancel = context.WithTimeout(ctx, voterTimeout)
	defer cancel()
	q, err = change(limited, c, v.id)
	return q.Voters(), true, err
}

func (v voterChange) print(w io.Writer, voters []int32, changed bool) {
	state := map[[2]bool]string{
		{true, true}: "is now a voter", {true, false}: "is a voter already",
		{false, true}: "is no longer a voter", {false, false}: "is not a voter",
	}[[2]bool{v.adds, changed}]
	printLine(w, "Node %d %s. Voters: %s. %s", v.id, state, nodesCell(voters),
		survey.Tolerance(len(voters)))
}
