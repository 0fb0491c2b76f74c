package assignor

import (
	"cmp"
	"container/heap"
	"slices"
)

// A crew is the members of a streams group with the numbers of tasks that they have got so far.
type crew struct {
	workers       []*worker // by ID
	processes     ranking[*process]
	active, total quota // for active tasks, and for all
}

type worker struct {
	*TaskMember
	standing
	index   int // in Sticky's input
	process *process
}

type process struct {
	standing
	workers ranking[*worker]
}

func newCrew(members []TaskMember) *crew {
	c := &crew{}
	for i := range members {
		c.workers = append(c.workers, &worker{TaskMember: &members[i], index: i})
	}
	slices.SortStableFunc(c.workers, func(a, b *worker) int { return cmp.Compare(a.ID, b.ID) })
	index := map[string]*process{}
	for _, w := range c.workers {
		if w.process = index[w.ProcessID]; w.process == nil {
			w.process = &process{standing: standing{name: w.ProcessID}}
			index[w.ProcessID] = w.process
			heap.Push(&c.processes, w.process)
		}
		w.name, w.size = w.ID, 1
		w.process.size++
		heap.Push(&w.process.workers, w)
	}
	return c
}

// give makes w the active owner of j, or a standby if j has an owner.
func (c *crew) give(j *job, w *worker) {
	j.workers = append(j.workers, w)
	w.tasks++
	w.process.tasks++
	heap.Fix(&w.process.workers, w.position)
	heap.Fix(&c.processes, w.process.position)
	c.active.note(w) // no longer asked once standbys are given
	c.total.note(w)
}

// idlest returns the least loaded worker of the least loaded process that lacks j. There is one.
func (c *crew) idlest(j *job) *worker {
	return c.idlestBelow(0, j).workers[0]
}

// idlestBelow searches the heap of processes from position i down. It returns nil if all run j.
func (c *crew) idlestBelow(i int, j *job) *process {
	if i >= len(c.processes) {
		return nil
	}
	if !j.runsIn(c.processes[i]) {
		return c.processes[i]
	}
	left, right := c.idlestBelow(2*i+1, j), c.idlestBelow(2*i+2, j)
	if left == nil || right != nil && right.before(&left.standing) {
		return right
	}
	return left
}

// A quota is the number of tasks up to which a member's claims count. A member that reaches it
// leaves the count with its tasks, which may lower the quota of the others.
type quota struct{ tasks, members, limit int }

func newQuota(tasks, members int) quota {
	if members <= 0 {
		return quota{}
	}
	return quota{tasks, members, ceilDiv(tasks, members)}
}

func (q *quota) admits(w *worker) bool { return w != nil && w.tasks < q.limit }

func (q *quota) note(w *worker) {
	if w.tasks == q.limit {
		*q = newQuota(q.tasks-w.tasks, q.members-1)
	}
}

// A standing is the place of a worker or a process in a ranking. Its load is tasks/size.
type standing struct {
	name        string
	tasks, size int
	position    int
}

func (s *standing) place() *standing { return s }

func (s *standing) before(t *standing) bool {
	if a, b := s.tasks*t.size, t.tasks*s.size; a != b {
		return a < b
	}
	return s.name < t.name
}

func compareLoad(a, b *process) int { return cmp.Compare(a.tasks*b.size, b.tasks*a.size) }

// A ranking is a heap with the least load on top. Nothing leaves it.
type ranking[T interface{ place() *standing }] []T

func (r ranking[T]) Len() int           { return len(r) }
func (r ranking[T]) Less(i, j int) bool { return r[i].place().before(r[j].place()) }
func (r ranking[T]) Pop() any           { panic("assignor: pop from a ranking") }

func (r ranking[T]) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].place().position, r[j].place().position = i, j
}

func (r *ranking[T]) Push(x any) {
	x.(T).place().position = len(*r)
	*r = append(*r, x.(T))
}
