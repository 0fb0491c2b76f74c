package inspect

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
)

var errInjected = errors.New("injected")

// When a file operation fails, the import either rolls back or can be completed.
func TestImportErrors(t *testing.T) {
	for _, copying := range []bool{false, true} {
		for op := 0; ; op += testenv.Size(29, 3) {
			m := newImportFixture(t, "epochs")
			m.o.Copy = copying
			before := memTree(t, m.mem, "/kafka")
			ops := 0
			failed := false
			m.fsys = vfs.Inject(m.mem, func(o vfs.Op) error {
				ops++
				if ops-1 == op {
					failed = true
					return errInjected
				}
				return nil
			})
			_, err := m.run()
			when := fmt.Sprintf("copy %t, operation %d", copying, op)
			m.fsys = m.mem
			journal, _ := exists(m.mem, "/data/"+JournalFile)
			switch {
			case journal: // the rollback or the removal of the journal failed
				m.mustRunAgain()
				m.checkImported(when, map[string]int{"epochs": 2})
			case err == nil, m.hasTopic("epochs"): // at most the final directory sync failed
				m.checkImported(when, map[string]int{"epochs": 2})
			default:
				if after := memTree(t, m.mem, "/kafka"); !slices.Equal(before, after) {
					t.Fatalf("%s: %v: files\n%v\nwere\n%v", when, err, after, before)
				}
				if present, _ := exists(m.mem, "/data/epochs-0"); present {
					t.Fatalf("%s: %v: it was not rolled back", when, err)
				}
			}
			if !failed {
				break
			}
		}
	}
}

// Power is lost before each mutating operation. The next import completes the work.
func TestImportCrashes(t *testing.T) {
	for seed, copying := range []bool{false, true} {
		for op := 0; ; op += testenv.Size(17, 1) {
			m := newImportFixture(t, "epochs")
			m.o.Copy = copying
			rng := rand.New(rand.NewPCG(uint64(seed), uint64(op)))
			ops := 0
			var crashed *vfs.Mem
			m.fsys = vfs.Inject(m.mem, func(o vfs.Op) error {
				if o.Kind.Changes() {
					ops++
					if ops-1 == op {
						crashed = m.mem.CrashClone(rng)
					}
				}
				if crashed != nil {
					return errInjected // the process is dead
				}
				return nil
			})
			_, err := m.run()
			if crashed == nil {
				if err != nil {
					t.Fatal(err)
				}
				break
			}
			m.mem = crashed
			m.fsys = crashed
			journal, _ := exists(crashed, "/data/"+JournalFile)
			if journal {
				m.o.Sources = nil
			}
			when := fmt.Sprintf("copy %t, operation %d", copying, op)
			if !journal && m.hasTopic("epochs") {
				m.checkImported(when, map[string]int{"epochs": 2}) // already complete
				continue
			}
			if _, err := m.run(); err != nil {
				t.Fatal(when, err)
			}
			m.checkImported(when, map[string]int{"epochs": 2})
		}
	}
}
