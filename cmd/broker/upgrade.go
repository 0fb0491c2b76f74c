package main

import (
	"context"
	"errors"
	"time"

	"oncelog/internal/admin/rolling"
	"oncelog/internal/sleep"
	"oncelog/survey"
	"oncelog/tools"
)

// The package runs these after an upgrade. Help does not list them.
const (
	// upgradeCommand exits with 0 if the service must wait for "cluster restart" by itself, with
	// exitNeedsHelp if it needs awaitTurnCommand for that, and with 1 if it is a single node.
	upgradeCommand   = "--after-upgrade"
	awaitTurnCommand = "--await-turn"
	exitNeedsHelp    = 3
)

func (p *process) serviceTarget() *target {
	return &target{configFlags: configFlags{file: installedConfig}, timeout: 10 * time.Second}
}

func (p *process) afterUpgrade() int {
	s := p.installedSource(configFlags{})
	s.refusal = s.unit.loss
	n, err := s.load(nil)
	if err != nil {
		// The running node is better than one that does not start.
		p.notef("The new release would not start: %v", err)
		return 0
	}
	if !n.Running() {
		p.notef("The service may be a cluster's node: %v.", errOtherNode(n))
		return 0
	}
	if !n.Clustered() {
		return 1
	}
	err = p.serviceTarget().withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
		s, _, err := survey.DescribeSettings(ctx, admin.Cluster(), "")
		if own := s.Node(n.Config.NodeID()); err == nil && (own == nil || own.Error != "") {
			return survey.ErrEarlierRelease
		}
		return err
	})
	if errors.Is(err, survey.ErrEarlierRelease) {
		return exitNeedsHelp
	}
	return 0
}

// awaitTurn restarts a service of an earlier release when "cluster restart" asks for that. systemd
// ends the wait if the service stops for any other reason.
func (p *process) awaitTurn() int {
	for last := ""; sleep.For(context.Background(), time.Second); {
		t := p.serviceTarget()
		hasTurn := false
		err := t.withAdmin(p, func(ctx context.Context, admin tools.Admin) (err error) {
			hasTurn, err = rolling.HasTurn(ctx, admin.Cluster(), t.node.Config.NodeID())
			return err
		})
		if hasTurn {
			break
		}
		if err != nil && err.Error() != last {
			last = err.Error()
			p.notef("Cannot ask the cluster: %v", err)
		}
	}
	return p.exit(systemctl("restart", "--no-block", installedUnit))
}
