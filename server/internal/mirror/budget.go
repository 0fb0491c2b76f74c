package mirror

import (
	"fmt"
	"maps"
	"slices"

	"oncelog/protocol/report"
)

// A node's disk budget deletes nothing while the cluster is a mirror, and begins at the promotion.

const budgetSetting = "log.disk.budget"

// describeBudget adds this node's budget to an answer. Only a final poll measures the disks.
func (m *Mirror) describeBudget(p *poll, a *answer) {
	a.Budget = m.link.node.Config().String(budgetSetting)
	if !p.Final || a.Budget == "" {
		return
	}
	usage, err := m.diskUsage("")
	a.OverBudget = err != nil || slices.ContainsFunc(usage.Disks,
		func(d report.Disk) bool { return d.UsedBytes > d.TargetBytes })
}

// ownBudgets names the budgets that some broker of the source lacks.
func (c *nodeStates) ownBudgets(source sourceDefaults) (list notes) {
	var budgets []string
	for _, a := range c.nodes {
		shared := len(source) > 0
		for _, told := range source {
			shared = shared && told[budgetSetting] == a.Budget
		}
		if a.Budget != "" && !shared {
			budgets = append(budgets, a.Budget)
		}
	}
	slices.Sort(budgets)
	for _, budget := range slices.Compact(budgets) {
		list.add("", -1, fmt.Sprintf("the setting %s. It is %s here, and from the promotion on it "+
			"deletes records before their retention ends", budgetSetting, budget))
	}
	return list
}

// checkDeletions keeps a cutover from ending in the deletion of records that the source has.
func (c *cutover) checkDeletions() notes {
	return slices.Concat(c.polled.overBudget(), c.polled.clocksAhead())
}

func (c *nodeStates) overBudget() (list notes) {
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		if c.nodes[id].OverBudget {
			list.add("", -1, fmt.Sprintf("node %d is so near its %s that it may delete records "+
				"at once: raise or remove that setting", id, budgetSetting))
		}
	}
	return list
}

// checkDeletions refuses a forced promotion that would end in the deletion of the last copies.
func (f *forcing) checkDeletions() error {
	if len(f.deleting) == 0 || f.how.AcceptLoss {
		return nil
	}
	return refusef("The promotion may be followed by a loss, because %s. Or add --accept-loss.",
		f.deleting[0].Text)
}
