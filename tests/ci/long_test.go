//go:build interop && linux

package ci

import "testing"

func TestLongResumesAfterItsLastFinishedStep(t *testing.T) {
	r := newRepository(t)
	r.expect("KILL=fuzz:codec bash .ci/long", false, "fuzz:codec green red")
	r.expect("bash .ci/long --list", true, "").prints(t, "red ok", "remaining: fuzz:codec blue")
	r.expect("bash .ci/long", true, "blue fuzz:codec").prints(t, "red ok", "blue ok", "all ok")
	r.expect("bash .ci/long", true, allOptional) // a complete run is not continued
}

func TestLongRepeatsOnlyTheFailedStepAfterAFix(t *testing.T) {
	r := newRepository(t)
	before := r.commit()[:12]
	r.expect("FAIL=green bash .ci/long", false, allOptional).prints(t, "FAILED: green")
	r.expect("FAIL=green bash .ci/long", false, "green")
	after := r.commit()[:12]
	r.expect("bash .ci/long", true, "green").prints(t, before, after, "3 of the steps ran on other")
}

func TestLongCountsStepsThatWereRunByName(t *testing.T) {
	r := newRepository(t)
	r.expect("bash .ci/long red green blue", true, "blue green red")
	r.expect("FAIL=red bash .ci/long red", false, "red")
	r.expect("bash .ci/long", true, "fuzz:codec red")
}

func TestLongForgetsResults(t *testing.T) {
	r := newRepository(t)
	r.commit()
	r.expect("FAIL=blue bash .ci/long", false, allOptional)
	r.expect("FAIL=blue bash .ci/long --fresh", false, allOptional)
	r.git("reset", "-q", "--hard", "HEAD~") // the results are those of another branch now
	r.expect("bash .ci/long", true, allOptional)
}

func TestLongDoesNotResumeFromUncommittedChanges(t *testing.T) {
	r := newRepository(t)
	r.expect("echo >red/a && bash .ci/long red", true, "red")
	r.git("checkout", ".")
	r.expect("echo >new && bash .ci/long blue && rm new", true, "blue")
	r.expect("EDIT=green bash .ci/long green", true, "green").prints(t, "ran on other code")
	r.git("checkout", ".")
	r.expect("bash .ci/long", true, allOptional)
}

func TestLongIsNotCompleteWhileAStepIsSkipped(t *testing.T) {
	r := newRepository(t)
	r.expect("SKIP=red bash .ci/long", true, allOptional).prints(t, "but skipped: red")
	r.expect("bash .ci/long", true, "red").prints(t, "all ok")
}

func TestLongKeepsItsResultsAfterAMistake(t *testing.T) {
	r := newRepository(t)
	head := r.commit()
	r.expect("bash .ci/long red green", true, "green red")
	r.expect("bash .ci/long --fresh --list", false, "")
	r.git("checkout", "-q", "HEAD~")
	r.expect("bash .ci/long purple", false, "")
	r.expect("bash .ci/long blue", true, "blue")
	r.git("checkout", "-q", head)
	r.expect("bash .ci/long", true, "fuzz:codec")
}

func TestALastingFailureDoesNotStopTheNightlyRun(t *testing.T) {
	r := newRepository(t)
	r.expect("FAIL=red KILL=blue bash .ci/long --once", false, allOptional)
	r.expect("bash .ci/long --once", false, "blue").prints(t, "FAILED: red")
	r.expect("bash .ci/long --once", true, allOptional)
}

func TestOnlyOneLongRunUsesTheJournal(t *testing.T) {
	r := newRepository(t)
	r.expect("bash .ci/long red", true, "red")
	r.expect("flock ~/.cache/oncelog/ci/long.lock bash .ci/long", false, "").
		prints(t, "another .ci/long is running")
}
