//go:build interop && linux

package ci

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const allOptional = "blue fuzz:codec green red"

func TestRunAlwaysRunsTheMainStepsAndSaysWhatItLeftOut(t *testing.T) {
	o := newRepository(t).expect("TURN=4 .ci/run", true, "")
	if !slices.Equal(o.steps, alwaysRun) {
		t.Errorf("ran %v, want %v", o.steps, alwaysRun)
	}
	o.prints(t, "left out: red green blue fuzz:codec", "step result seconds commit", "lint ok ")
}

func TestEachStepHasItsTurnWithinFourCommits(t *testing.T) {
	r := newRepository(t)
	var ran []string
	for range 4 {
		r.commit()
		ran = append(ran, r.run(".ci/run").steps...)
	}
	for step := range strings.FieldsSeq(allOptional) {
		if n := strings.Count(" "+strings.Join(ran, "  ")+" ", " "+step+" "); n != 1 {
			t.Errorf("%s ran %d times", step, n)
		}
	}
}

func TestAStepWithoutATurnRunsOnlyIfItHasChanged(t *testing.T) {
	r := newRepository(t)
	r.write(".ci/optional", "red - red\n")
	r.write(".ci/baseline", r.commit()+"\n")
	for _, turn := range []string{"1", "3", "4"} { // fuzz:codec has the second turn
		r.expect("TURN="+turn+" .ci/run", true, "").prints(t, "left out: red")
	}
	r.expect("echo >go.mod && TURN=4 .ci/run", true, "fuzz:codec")
	r.expect("echo >red/a && TURN=4 .ci/run", true, "fuzz:codec red")
}

func TestAStepRunsIfItsCodeHasChanged(t *testing.T) {
	for change, want := range map[string]string{
		"echo >red/a":                 "red",
		"echo >red/untracked":         "red",
		"rm green/a":                  "green",
		"git mv red/a blue/b":         "blue red",
		"echo >common/a":              "green red",
		"echo >common/other":          "red",
		"echo >codec/codec.go":        "fuzz:codec",
		"echo >elsewhere":             "",
		"echo >go.mod":                allOptional,
		"echo >>.ci/steps.sh":         allOptional,
		"echo 1234567 >.ci/baseline":  allOptional,
		"echo '# Yes' >>.ci/baseline": "",
	} {
		t.Run(change, func(t *testing.T) {
			r := newRepository(t)
			r.expect(change+" && TURN=4 .ci/run", true, want)
			r.commit()
			r.commit() // the change need not be in the last commit
			r.expect("TURN=4 .ci/run", true, want)
		})
	}
}

func TestAStepWithGoTestsRunsIfTheirHelpersHaveChanged(t *testing.T) {
	r := newRepository(t)
	r.write(".ci/optional", "red 1 tests/red\ngreen 1 tests/green\n")
	r.write("tests/red/red_test.go", "")
	r.write("tests/green/run", "")
	r.write(".ci/baseline", r.commit()+"\n")
	r.write("tests/workload/load.go", "")
	r.expect("TURN=4 .ci/run", true, "red")
}

func TestRunNamesTheChangedStepsThatOnlyLongHas(t *testing.T) {
	r := newRepository(t)
	r.write("tests/suites/spark/suite.sh", "")
	r.commit()
	r.write("tests/sim/mutants/no-fsync.patch", "")
	r.expect("TURN=4 .ci/run", true, "").prints(t, "only in .ci/long: mutant:no-fsync suite:spark")
}

func TestAChangeCountsUntilItsStepHasPassed(t *testing.T) {
	r := newRepository(t)
	r.write("red/a", "new")
	r.commit()
	r.expect("TURN=4 FAIL=red .ci/run", false, "red").prints(t, "FAILED: red")
	r.expect("TURN=4 FAIL=lint .ci/run", false, "red").prints(t, "FAILED: lint")
	r.expect("TURN=4 KILL=lint .ci/run", false, "red").prints(t, "FAILED: background")
	r.expect("TURN=4 BASE=HEAD .ci/run", true, "")
	r.expect("TURN=4 .ci/run lint", true, "")
	r.expect("TURN=4 .ci/run --list", true, "").prints(t, ": red in turn")
	r.expect("TURN=4 .ci/run", true, "red")
	r.expect("TURN=4 .ci/run", true, "")

	// The pass says nothing about a branch that does not contain its commit.
	r.git("reset", "-q", "--hard", "HEAD~")
	r.write("red/a", "new")
	r.write("blue/a", "new")
	r.commit()
	r.expect("TURN=4 .ci/run", true, "blue red")
}

func TestAFailedStepRunsUntilItPasses(t *testing.T) {
	r := newRepository(t)
	r.expect("TURN=1 FAIL=red KILL=race .ci/run", false, "red")
	r.commit()
	r.expect("TURN=4 FAIL=red .ci/run", false, "red")
	r.expect("TURN=4 .ci/run", true, "red")
	r.expect("TURN=4 .ci/run", true, "")
}

func TestASkippedStepRunsUntilItPassesAndHoldsUpNoOther(t *testing.T) {
	r := newRepository(t)
	r.write("common/a", "new")
	r.commit()
	r.expect("TURN=4 SKIP=red .ci/run", true, "green red").
		prints(t, "red: skipped (it is told to)", "no failure, but skipped: red")
	r.expect("TURN=4 SKIP=red .ci/run", true, "red")
	r.expect("TURN=4 .ci/run", true, "red")
	r.expect("TURN=4 .ci/run", true, "")
}

func TestAllStepsRunIfTheBaseIsUnknown(t *testing.T) {
	r := newRepository(t)
	r.expect("TURN=4 BASE=0000000000000000000000000000000000000000 .ci/run", true, allOptional)
	r.expect("TURN=4 .ci/run --all", true, allOptional)
}

func TestAFullDiskHidesNoFailure(t *testing.T) {
	r := newRepository(t)
	for _, command := range []string{".ci/run red", "bash .ci/long red"} {
		r.expect("FILL=red FAIL=red "+command, false, "red").prints(t, "cannot write the result")
	}
	r.expect("TURN=4 FILL=compat FAIL=compat .ci/run", false, "").prints(t, "FAILED: background")
}

func TestBadArgumentsRunNothing(t *testing.T) {
	r := newRepository(t)
	r.expect(".ci/run red purple", false, "").prints(t, "no step purple")
	r.expect(".ci/run --help", false, "").prints(t, "--all runs every")
	r.expect("echo exit 1 >.ci/fuzz && .ci/run", false, "")
	r.git("checkout", ".")
	r.expect(".ci/run --all --list", false, "")
	r.expect("TURN=5 .ci/run", false, "").prints(t, "TURN must be")
}

// A path that was renamed would silently stop triggering its step.
func TestThePathsOfTheRealStepsExist(t *testing.T) {
	steps := readFile(t, root+"/.ci/steps.sh")
	for line := range strings.Lines(readFile(t, root+"/.ci/optional")) {
		paths := strings.Fields(line)
		if len(paths) == 0 || paths[0] == "#" {
			continue
		}
		if line[0] != ' ' {
			name, _, _ := strings.Cut(paths[0], ":")
			if !strings.Contains(steps, "\nstep_"+strings.ReplaceAll(name, "-", "_")+"()") {
				t.Errorf("there is no step %s", paths[0])
			}
			if !slices.Contains([]string{"1", "2", "3", "4"}, paths[1]) &&
				!(name == "race" && paths[1] == "-") {
				t.Errorf("%s never has its turn", paths[0])
			}
			paths = paths[2:]
		}
		for _, path := range paths {
			found, err := filepath.Glob(filepath.Join(root, strings.TrimPrefix(path, ":!")))
			if len(found) == 0 {
				t.Errorf("%s does not exist: %v", path, err)
			}
		}
	}
}

func TestTheLongRunHasEveryStepOfTheShortOne(t *testing.T) {
	list := func(script string) []string {
		cmd := exec.Command(root+"/.ci/"+script, "--list")
		cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+t.TempDir(), "BASE=none")
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(script, err)
		}
		_, steps, _ := strings.Cut(string(out), ": ")
		return strings.Fields(steps)
	}
	long := list("long")
	short := list("run")
	if len(short) < 20 {
		t.Fatalf("only the steps %v", short)
	}
	// The long forms of exhaustive and race run every package.
	includedIn := map[string]string{
		"differential": "exhaustive", "manual": "exhaustive", "scripts": "exhaustive",
	}
	for _, step := range short {
		if strings.HasPrefix(step, "race:") {
			step = "race"
		}
		step = cmp.Or(includedIn[step], step)
		if !slices.Contains(long, step) && !slices.Contains(long, "suite:"+step) {
			t.Errorf(".ci/long lacks %s", step)
		}
	}
}

// A stand-in for the tests of package server records which of its 50 tests it is asked to run.
func TestShardsRunEachTestOnce(t *testing.T) {
	r := newRepository(t)
	r.write("server.test", `#!/usr/bin/env bash
names() { seq -f 'Test%g' 50; }
[ "$1" != -test.list ] || { names; exit; }
names | grep -E "$3" >>"$RAN"
! grep -qE "$3" <<<"${FAIL:-none}"
`)
	o := r.run(".ci/shard ./server.test -test.v")
	if !o.passed || len(o.steps) != 50 || len(slices.Compact(o.steps)) != 50 {
		t.Errorf("%+v", o)
	}
	for _, name := range []string{"Test1", "Test2"} {
		if r.run("FAIL=" + name + " .ci/shard ./server.test -test.v").passed {
			t.Errorf("the failure of %s is lost", name)
		}
	}
}
