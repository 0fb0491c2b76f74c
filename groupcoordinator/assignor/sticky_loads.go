package assignor

import (
	"cmp"
	"container/heap"
	"slices"
)

// taskLoads counts the tasks assigned so far to each member and process of a streams group.
type taskLoads struct {
	workers       []*worker // by ID
	processes     loadHeap[*process]
	active, total quota // for active tasks, and for all
}

type worker struct {
	*TaskMember
	load
	index   int // in Sticky's input
	process *process
}

type process struct {
	load
	workers loadHeap[*worker]
}

func newTaskLoads(members []TaskMember) *taskLoads {
	l := &taskLoads{}
	for i := range members {
		l.workers = append(l.workers, &worker{TaskMember: &members[i], index: i})
	}
	slices.SortStableFunc(l.workers, func(a, b *worker) int { return cmp.Compare(a.ID, b.ID) })
	index := map[string]*process{}
	for _, w := range l.workers {
		w.process = index[w.ProcessID]
		if w.process == nil {
			w.process = &process{load: load{name: w.ProcessID}}
			index[w.ProcessID] = w.process
			heap.Push(&l.processes, w.process)
		}
		w.name = w.ID
		w.size = 1
		w.process.size++
		heap.Push(&w.process.workers, w)
	}
	return l
}

// assign makes w the active owner of j, or a standby if j has an owner.
func (l *taskLoads) assign(j *job, w *worker) {
	j.workers = append(j.workers, w)
	w.tasks++
	w.process.tasks++
	heap.Fix(&w.process.workers, w.position)
	heap.Fix(&l.processes, w.process.position)
	l.active.note(w) // unused once standbys are assigned
	l.total.note(w)
}

// leastLoaded returns the least loaded worker of the least loaded process that does not run j.
func (l *taskLoads) leastLoaded(j *job) *worker {
	return l.leastLoadedBelow(0, j).workers[0]
}

// leastLoadedBelow searches the process heap from position i down. It returns nil if all run j.
func (l *taskLoads) leastLoadedBelow(i int, j *job) *process {
	if i >= len(l.processes) {
		return nil
	}
	if !j.runsIn(l.processes[i]) {
		return l.processes[i]
	}
	left := l.leastLoadedBelow(2*i+1, j)
	right := l.leastLoadedBelow(2*i+2, j)
	if left == nil || right != nil && right.before(&left.load) {
		return right
	}
	return left
}

// A quota limits the tasks that a member gets through its claims. When a member reaches it, the
// quota is recomputed for the remaining members and tasks.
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

// A load is the ratio tasks/size of a worker or a process, with its position in a loadHeap.
type load struct {
	name        string
	tasks, size int
	position    int
}

func (s *load) entry() *load { return s }

func (s *load) before(t *load) bool {
	if a, b := s.tasks*t.size, t.tasks*s.size; a != b {
		return a < b
	}
	return s.name < t.name
}

func compareLoad(a, b *process) int { return cmp.Compare(a.tasks*b.size, b.tasks*a.size) }

// A loadHeap is a min-heap by load. Elements are never removed.
type loadHeap[T interface{ entry() *load }] []T

func (r loadHeap[T]) Len() int           { return len(r) }
func (r loadHeap[T]) Less(i, j int) bool { return r[i].entry().before(r[j].entry()) }
func (r loadHeap[T]) Pop() any           { panic("assignor: pop from a loadHeap") }

func (r loadHeap[T]) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].entry().position = i
	r[j].entry().position = j
}

func (r *loadHeap[T]) Push(x any) {
	x.(T).entry().position = len(*r)
	*r = append(*r, x.(T))
}
