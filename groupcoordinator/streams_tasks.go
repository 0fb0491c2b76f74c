package groupcoordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator/assignor"
)

// The states of a member of a streams group. A member in any other state was written by a newer
// broker.
const (
	streamsStable     = 1 // has the target of its epoch
	streamsUnrevoked  = 2 // must give up tasks before its epoch advances
	streamsUnreleased = 3 // waits for tasks that others hold
)

// taskRole is what a member does with a task. The zero value is no role.
type taskRole int8

const (
	activeRole  taskRole = 1 << iota // processes its input
	standbyRole                      // copies its state
	warmupRole                       // copies its state in order to take over
)

// taskRoles lists the roles in the order of the protocol and the records.
var taskRoles = [...]taskRole{activeRole, standbyRole, warmupRole}

// taskClaim is the relation of a member to one task.
type taskClaim struct {
	role  taskRole
	since int32 // the member epoch at which an active task was assigned; not part of a target
}

// taskSet holds tasks with their roles. It is immutable once it is built.
type taskSet map[assignor.Task]taskClaim

// streamsTasks is the current assignment of a member. A task is in both sets while it changes from
// active to standby.
type streamsTasks struct{ assigned, revoking taskSet }

// taskHolder is a process that has a task in a role.
type taskHolder struct {
	task    assignor.Task
	role    taskRole
	process string
}

func taskOf(subtopology string, partition int32) assignor.Task {
	return assignor.Task{Subtopology: subtopology, Partition: partition}
}

func (s taskSet) addAll(tasks assignor.Tasks, role taskRole) {
	for id, partitions := range tasks {
		for _, p := range partitions {
			s[taskOf(id, p)] = taskClaim{role: role}
		}
	}
}

func (s taskSet) sameRoles(other taskSet) bool {
	return maps.EqualFunc(s, other, func(a, b taskClaim) bool { return a.role == b.role })
}

// byRole returns the tasks of one role, with ascending partitions.
func (s taskSet) byRole(role taskRole) assignor.Tasks {
	tasks := assignor.Tasks{}
	for task, h := range s {
		if h.role == role {
			tasks[task.Subtopology] = append(tasks[task.Subtopology], task.Partition)
		}
	}
	for _, partitions := range tasks {
		slices.Sort(partitions)
	}
	return tasks
}

// list is like byRole, but in the form of the protocol. The result is not nil.
func (s taskSet) list(role taskRole) []kmsg.TaskIDs {
	tasks := s.byRole(role)
	list := make([]kmsg.TaskIDs, len(tasks))
	for i, id := range sortedKeys(tasks) {
		list[i] = kmsg.TaskIDs{SubtopologyID: id, Partitions: tasks[id]}
	}
	return list
}

// ownedTasks is what a heartbeat reports, in the order of taskRoles. All lists are nil if the
// member reports nothing, and it may then own anything.
type ownedTasks [len(taskRoles)][]kmsg.TaskIDs

// any reports whether the member may own a task for which match returns true.
func (o *ownedTasks) any(match func(assignor.Task, taskRole) bool) bool {
	for i, list := range o {
		for _, t := range list {
			for _, p := range t.Partitions {
				if match(taskOf(t.SubtopologyID, p), taskRoles[i]) {
					return true
				}
			}
		}
	}
	return o[0] == nil
}

// withholds reports whether the member may own a task that it must revoke, in any role but the one
// that it keeps. A member that has missed a response reports an earlier role.
func (o *ownedTasks) withholds(c streamsTasks) bool {
	return len(c.revoking) > 0 && o.any(func(t assignor.Task, r taskRole) bool {
		return c.revoking[t].role != 0 && c.assigned[t].role != r
	})
}

func (o *ownedTasks) within(s taskSet) bool {
	return !o.any(func(t assignor.Task, r taskRole) bool { return s[t].role != r })
}

// differs reports whether the member reports tasks, and they are not those of s.
func (o *ownedTasks) differs(s taskSet) bool {
	n := 0
	foreign := o.any(func(t assignor.Task, r taskRole) bool {
		n++
		return s[t].role != r
	})
	return o[0] != nil && (foreign || n != len(s))
}

// free reports whether mem may start a task in a role. A task is active in one member at most. A
// process has it in one member at most, because that member locks the task's state directory.
func (g *streamsGroup) free(mem *streamsMember, task assignor.Task, role taskRole) bool {
	own := func(r taskRole) (n int) {
		for _, set := range []taskSet{mem.current.assigned, mem.current.revoking} {
			if set[task].role == r {
				n++
			}
		}
		return n
	}
	for _, r := range taskRoles {
		if g.holders[taskHolder{task, r, mem.details.processID}] > own(r) {
			return false
		}
	}
	return role != activeRole || g.running[task] == own(activeRole)
}

// reconcile moves mem one step towards its target, and reports whether that changes it. A member
// first revokes what it must, at its old epoch. It then advances to the target epoch, and starts
// its new tasks as they become free.
func (g *streamsGroup) reconcile(
	mem *streamsMember, owned *ownedTasks,
) (_ progress[streamsTasks], changed bool) {
	revokeEpoch := mem.epoch
	switch {
	case mem.state == streamsStable && mem.epoch == g.targetEpoch,
		owned.withholds(mem.current):
		return mem.progress, false
	case mem.state == streamsUnrevoked:
		revokeEpoch++ // acknowledges the last revocation, if another one follows
	}
	target := g.targets[mem.id]
	kept, revoked := g.split(mem, target)
	next := progress[streamsTasks]{
		epoch: g.targetEpoch, previousEpoch: mem.epoch, state: streamsStable,
		current: streamsTasks{assigned: kept},
	}
	if owned.withholds(streamsTasks{kept, revoked}) {
		next.epoch = revokeEpoch
		next.state = streamsUnrevoked
		next.current.revoking = revoked
		return next, true
	}
	for task, h := range target {
		switch {
		case kept[task].role == h.role:
		case !g.free(mem, task, h.role):
			next.state = streamsUnreleased
		case h.role == activeRole:
			kept[task] = taskClaim{activeRole, g.targetEpoch}
		default:
			kept[task] = h
		}
	}
	return next, next.epoch != mem.epoch || next.previousEpoch != mem.previousEpoch ||
		next.state != mem.state || !kept.sameRoles(mem.current.assigned)
}

// split divides the tasks of mem into those that it keeps and those that it must revoke. A change
// of role does not interrupt the copying of state.
func (g *streamsGroup) split(mem *streamsMember, target taskSet) (kept, revoked taskSet) {
	kept = taskSet{}
	revoked = taskSet{}
	for task, h := range mem.current.assigned {
		h.since = min(h.since, max(mem.epoch, 0)) // see unknownSince
		switch want := target[task].role; {
		case want == h.role, want == activeRole: // a copy stays until it can become active
			kept[task] = h
		case want == 0, !g.free(mem, task, want), h.role == activeRole && want == warmupRole:
			revoked[task] = h
		case h.role == activeRole:
			kept[task] = taskClaim{role: want}
			revoked[task] = h
		default:
			kept[task] = taskClaim{role: want}
		}
	}
	return kept, revoked
}
