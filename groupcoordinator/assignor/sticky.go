package assignor

import (
	"cmp"
	"slices"
)

// Tasks lists partitions by subtopology ID, in ascending order. It is immutable. Sticky's result
// has no empty lists, and is nil for no tasks.
type Tasks map[string][]int32

// A Task is one partition of a subtopology.
type Task struct {
	Subtopology string
	Partition   int32
}

// A TaskMember is a member of a streams group.
type TaskMember struct {
	ID, ProcessID   string
	Active, Standby Tasks          // what the member has now, not its target
	Offsets         map[Task]int64 // the sums of changelog offsets that it reported
}

// A Subtopology has Tasks tasks. Only stateful ones get standbys.
type Subtopology struct {
	ID       string
	Tasks    int32
	Stateful bool
}

// A TaskAssignment is the target of a member of a streams group.
type TaskAssignment struct{ Active, Standby Tasks }

// Sticky assigns each task to one member, and each stateful task to up to standbys more, all in
// different processes. Up to its quota, a member keeps its tasks or gets those whose state it has.
// The rest go to the least loaded processes. Ties go to the lower ID.
func Sticky(members []TaskMember, topology []Subtopology, standbys int) []TaskAssignment {
	result := make([]TaskAssignment, len(members))
	if len(members) == 0 {
		return result
	}
	l := newTaskLoads(members)
	jobs := newJobs(l.workers, topology)
	var stateful []*job
	for _, j := range jobs {
		if j.stateful && standbys > 0 {
			stateful = append(stateful, j)
		}
	}
	l.active = newQuota(len(jobs), len(members))
	l.total = newQuota(len(jobs)+standbys*len(stateful), len(members))
	l.placeActive(jobs)
	slices.Reverse(stateful)
	l.placeStandbys(stateful, standbys)
	for _, j := range jobs {
		result[j.workers[0].index].Active.add(j.Task)
		for _, w := range j.workers[1:] {
			result[w.index].Standby.add(j.Task)
		}
	}
	return result
}

func (t *Tasks) add(task Task) {
	if *t == nil {
		*t = Tasks{}
	}
	(*t)[task.Subtopology] = append((*t)[task.Subtopology], task.Partition)
}

// A job is a task to be placed.
type job struct {
	Task
	stateful bool
	previous *worker   // has it as an active task
	claims   []claim   // best first
	workers  []*worker // the new active owner, then the standbys
}

// A claim records that a worker has state for a task.
type claim struct {
	*worker
	standby bool
	offset  int64
}

// newJobs returns the tasks by subtopology ID, then partition.
func newJobs(workers []*worker, topology []Subtopology) []*job {
	var jobs []*job
	index := make(map[string][]job, len(topology))
	for _, s := range slices.SortedFunc(slices.Values(topology),
		func(a, b Subtopology) int { return compareStrings(a.ID, b.ID) }) {
		tasks := make([]job, max(s.Tasks, 0))
		for i := range tasks {
			tasks[i] = job{Task: Task{s.ID, int32(i)}, stateful: s.Stateful}
			jobs = append(jobs, &tasks[i])
		}
		index[s.ID] = tasks
	}
	visit := func(id string, partitions []int32, f func(*job)) {
		for _, partition := range partitions {
			if tasks := index[id]; partition >= 0 && int(partition) < len(tasks) {
				f(&tasks[partition])
			}
		}
	}
	for _, w := range workers {
		for id, partitions := range w.Active {
			visit(id, partitions, func(j *job) { j.previous = w })
		}
		for id, partitions := range w.Standby {
			visit(id, partitions, func(j *job) {
				j.claims = append(j.claims, claim{w, true, w.Offsets[j.Task]})
			})
		}
		for task, offset := range w.Offsets {
			visit(task.Subtopology, []int32{task.Partition}, func(j *job) {
				if n := len(j.claims); n == 0 || j.claims[n-1].worker != w {
					j.claims = append(j.claims, claim{w, false, offset})
				}
			})
		}
	}
	for _, j := range jobs {
		slices.SortStableFunc(j.claims, func(a, b claim) int {
			if a.standby == b.standby {
				return cmp.Compare(b.offset, a.offset)
			}
			if a.standby {
				return -1
			}
			return 1
		})
	}
	return jobs
}

func (j *job) runsIn(p *process) bool {
	return slices.ContainsFunc(j.workers, func(w *worker) bool { return w.process == p })
}

// claimant returns the worker with the best claim whose process lacks the task, or nil. A worse
// claim wins if both the worker and its process have a lower load.
func (j *job) claimant() (best *worker) {
	for _, c := range j.claims {
		if !j.runsIn(c.process) &&
			(best == nil || c.tasks < best.tasks && compareLoad(c.process, best.process) < 0) {
			best = c.worker
		}
	}
	return best
}

// byPartition returns the jobs by partition, ascending for sign 1 and descending for -1. So a
// member that keeps only some tasks keeps some of each subtopology.
func byPartition(jobs []*job, sign int32) []*job {
	keys := make([]int64, len(jobs))
	for i, j := range jobs {
		keys[i] = int64(sign*j.Partition)<<32 | int64(i)
	}
	slices.Sort(keys)
	sorted := make([]*job, len(jobs))
	for i, key := range keys {
		sorted[i] = jobs[uint32(key)]
	}
	return sorted
}

func (l *taskLoads) placeActive(jobs []*job) {
	sorted := byPartition(jobs, 1)
	for _, j := range sorted {
		if l.active.admits(j.previous) {
			l.assign(j, j.previous)
		}
	}
	for _, j := range sorted {
		if len(j.workers) > 0 {
			continue
		}
		if w := j.claimant(); l.active.admits(w) {
			l.assign(j, w)
		}
	}
	for _, j := range jobs {
		if len(j.workers) == 0 {
			l.assign(j, l.leastLoaded(j))
		}
	}
}

func (l *taskLoads) placeStandbys(jobs []*job, standbys int) {
	copies := min(1+standbys, len(l.processes))
	for _, j := range byPartition(jobs, -1) {
		for len(j.workers) < copies {
			w := j.previous
			if !l.total.admits(w) || j.runsIn(w.process) {
				w = j.claimant()
			}
			if !l.total.admits(w) {
				break
			}
			l.assign(j, w)
		}
	}
	for _, j := range jobs {
		for len(j.workers) < copies {
			l.assign(j, l.leastLoaded(j))
		}
	}
}
