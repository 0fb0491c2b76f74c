package upkeep

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

// leaseTime is longer than a node needs from a request to the point where it shows as down.
const leaseTime = 15 * time.Second

// A lease is the right of one command to restart nodes. A new controller has none, because its
// election takes a node out of sync or finds all in sync.
type lease struct {
	mu    sync.Mutex
	run   string
	until time.Time
}

func (l *lease) take(run string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.run != run && now.Before(l.until) {
		return false
	}
	l.run = run
	l.until = now.Add(leaseTime)
	return true
}

func (s *Service) grantLease(_ context.Context, _ *network.Request, run string) (bool, error) {
	return s.lease.take(run, time.Now()), nil
}

func auditRestart(r report.Restart) control.Audit {
	return control.Audit{
		Kind: "broker", Name: strconv.Itoa(int(r.Node)), Details: []any{"dryRun", r.DryRun},
	}
}

// Restart serves report.OpRestart.
func (s *Service) Restart(
	ctx context.Context, _ *network.Request, r report.Restart,
) (result report.RestartResult, err error) {
	if !slices.Contains(s.nodeIDs(), r.Node) {
		return result, refusef("The cluster has no node %d.", r.Node)
	}
	if !r.DryRun {
		granted, err := control.ToController[bool](ctx, s.o.Control, leaseRestarts, r.Run)
		if err != nil && !isEarlier(err) {
			return result, err
		}
		if err == nil && !granted {
			return report.RestartResult{Busy: true}, nil
		}
	}
	_, err = control.ToBroker[control.None](ctx, s.o.Control, r.Node, restartNode, r)
	if err != nil {
		return result, refusef("node %d cannot restart: %s", r.Node, textOf(err))
	}
	return result, nil
}

func (s *Service) restart(ctx context.Context, r report.Restart) (control.None, error) {
	p := s.o.Process
	if p == nil {
		return control.None{}, errEmbedded
	}
	if !r.Started.Equal(s.started) {
		return control.None{}, nil
	}
	_, err := s.try(ctx, known(s.o.Node.Image().SharedSettings()))
	if err != nil {
		return control.None{}, err
	}
	err = s.copy()
	if err == nil {
		err = p.Check(ctx)
	}
	if err == nil && !r.DryRun {
		err = p.Restart()
	}
	if err != nil {
		return control.None{}, refusef("%v", err)
	}
	return control.None{}, nil
}
