package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/protocol/report"
)

// knockInterval separates the looks at the addresses of a node that has stayed away.
const knockInterval = 5 * time.Second

// An absence is the latest look at a node that has been away for long enough to be replaced.
type absence struct {
	knock
	at time.Time
}

// isLost reports whether a node that has stayed away may lose its replicas or be removed from the
// voters.
func (m *manager) isLost(id int32) bool {
	a, ok := (*m.absences.Load())[id]
	return ok && a.provesLoss()
}

// checkAbsent looks at the nodes that have stayed away.
func (m *manager) checkAbsent(ctx context.Context, im *Image, cfg *config.Broker) {
	before := *m.absences.Load()
	ids := m.overdue(cfg)
	found := make([]absence, len(ids))
	var knocking sync.WaitGroup
	for i, id := range ids {
		switch p := m.c.member.Peer(id); {
		case p.Reachable && p.ControllerOnly:
			found[i].knock = knock{silent, "it runs without a broker"}
		case p.Reachable:
			found[i].knock = knock{answering, "it is running"}
		case time.Since(before[id].at) < knockInterval:
			found[i] = before[id]
		default:
			q := m.c.member
			controller := unlessTaken(q.Nodes(), id, q.Address(id))
			addresses := addressesOf(im, id, controller, q.BrokerAddress(id))
			knocking.Go(func() { found[i] = absence{m.c.knock(ctx, addresses), time.Now()} })
		}
	}
	knocking.Wait()
	if ctx.Err() != nil {
		return
	}
	absences := map[int32]absence{}
	for i, id := range ids {
		absences[id] = found[i]
		if found[i].provesLoss() && !m.isLost(id) {
			m.c.options.Logger.Warn("a node counts as lost", slog.Int("node", int(id)),
				slog.String("reason", found[i].evidence))
		}
	}
	m.absences.Store(&absences)
}

// overdue returns the nodes that are due to be replaced as replicas or as voters, sorted.
func (m *manager) overdue(cfg *config.Broker) (ids []int32) {
	if !cfg.Bool(balancerEnable) {
		return nil
	}
	after := millis(cfg, rebuildAfter)
	for id, since := range m.silentSince {
		if time.Since(since) >= min(silentVoterTime, after) {
			ids = append(ids, id)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, since := range m.awaySince {
		if time.Since(since) >= after {
			ids = union(ids, []int32{id})
		}
	}
	slices.Sort(ids)
	return ids
}

// absenceWaits says why each node that has stayed away counts as lost, or why it does not.
func (m *manager) absenceWaits() (waits []report.Wait) {
	absences := *m.absences.Load()
	for _, id := range slices.Sorted(maps.Keys(absences)) {
		w := report.Wait{Node: id}
		w.Text = fmt.Sprintf("Node %d counts as lost, because %s.", id, absences[id].evidence)
		if !absences[id].provesLoss() {
			w.Text = fmt.Sprintf("Node %d stays away, but does not count as lost, because %s.", id,
				absences[id].evidence)
			w.Remedy = fmt.Sprintf(`Repair it or stop it, or run "oncelog node remove %d".`, id)
		}
		if absences[id].presence == unchecked {
			w.Remedy = fmt.Sprintf(`Repair the controller's network or name service, or run `+
				`"oncelog node remove %d".`, id)
		}
		waits = append(waits, w)
	}
	return waits
}

func (c *Controller) knock(ctx context.Context, addresses []string) knock {
	if c.options.Membership.Probe == nil {
		return knock{unchecked, "it does not call"}
	}
	return knockAt(ctx, c.options.Membership.Probe, addresses)
}

// checkVacant implements quorum.Options.CheckVacant.
func (c *Controller) checkVacant(ctx context.Context, old quorum.Node, successor []string) error {
	im := c.Image()
	addresses := addressesOf(im, old.ID, old.Address)
	taken := func(address string) bool { return slices.Contains(successor, address) }
	if im.retired(old) || slices.ContainsFunc(addresses, taken) {
		return nil
	}
	if k := c.knock(ctx, addresses); k.presence == answering {
		return fmt.Errorf(`%s: stop that, or run "oncelog cluster replace %d"`, k.evidence, old.ID)
	}
	return nil
}
