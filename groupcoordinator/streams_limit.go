package groupcoordinator

import (
	"fmt"

	"oncelog/groupcoordinator/streamstopology"
)

// CountTasks returns the tasks of the machine's streams groups that have members. Any goroutine may
// call it. A loaded group counts from its first heartbeat.
func CountTasks(m *Machine) int64 { return m.tasks.Load() }

// admitPlan sets the Problem of g.plan while its tasks exceed the broker's limit. A plan that is
// already in use is always admitted, even after a load.
func (g *streamsGroup) admitPlan() {
	p := &g.plan
	if p.refused != nil {
		p.Plan = p.refused
		p.refused = nil
	}
	running := !g.empty() && g.hash == p.hash && g.basis.validated == p.of.Epoch
	admit := g.env.admitTasks
	if p.Total <= g.counted || running || admit == nil || admit(p.Total-g.counted) {
		return
	}
	p.refused = p.Plan
	p.Plan = &streamstopology.Plan{Problem: &streamstopology.Status{
		StatusCode: streamstopology.IncorrectlyPartitionedTopics,
		StatusDetail: fmt.Sprintf(
			"The topology has %d tasks, and the broker has reached max.streams.tasks.", p.Total),
	}}
}

// count sets the group's share of [CountTasks].
func (g *streamsGroup) count(tasks int64) {
	g.env.tasks.Add(tasks - g.counted)
	g.counted = tasks
}
