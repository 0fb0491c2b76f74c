package assignor

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// Random groups grow and shrink. Each task has one owner and its standbys in other processes.
func TestStickyPlacesEveryTask(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 2))
		var topology []Subtopology
		for i := range 1 + r.IntN(4) {
			topology = append(topology, Subtopology{fmt.Sprint(i), 1 + r.Int32N(9), r.IntN(2) == 0})
		}
		var members []TaskMember
		for step := range 20 {
			if n := len(members); n > 1 && r.IntN(3) == 0 {
				i := r.IntN(n)
				members = slices.Delete(members, i, i+1)
			} else {
				members = append(members, TaskMember{ID: fmt.Sprint("m", step),
					ProcessID: fmt.Sprint("p", r.IntN(6)),
					Offsets:   map[Task]int64{{"0", r.Int32N(12) - 1}: r.Int64N(9), {"x", 0}: 1}})
			}
			standbys := int(seed % 3)
			result := Sticky(members, topology, standbys)
			if !reflect.DeepEqual(result, Sticky(members, topology, standbys)) {
				t.Fatalf("seed %d, step %d: not a pure function", seed, step)
			}
			if err := placed(members, topology, standbys, result); err != nil {
				t.Fatalf("seed %d, step %d: %v\n%v", seed, step, err, result)
			}
			for i, a := range result {
				members[i].Active = a.Active
				members[i].Standby = a.Standby
			}
		}
	}
}

func placed(members []TaskMember, topology []Subtopology, standbys int, as []TaskAssignment) error {
	processes := map[string]bool{}
	for _, m := range members {
		processes[m.ProcessID] = true
	}
	for _, s := range topology {
		for p := range s.Tasks {
			active := 0
			standby := 0
			hosts := map[string]bool{}
			for i, a := range as {
				if slices.Contains(a.Active[s.ID], p) {
					active++
					hosts[members[i].ProcessID] = true
				}
				if slices.Contains(a.Standby[s.ID], p) {
					standby++
					hosts[members[i].ProcessID] = true
				}
			}
			want := 0
			if s.Stateful {
				want = min(standbys, len(processes)-1)
			}
			if active != 1 || standby != want || len(hosts) != 1+want {
				return fmt.Errorf("task %s_%d: %d active, %d standby, in %d processes",
					s.ID, p, active, standby, len(hosts))
			}
		}
	}
	return nil
}
