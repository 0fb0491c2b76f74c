package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"oncelog/survey/surveytest"
)

func TestCompletion(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.Commit(t, c, "billing", ordersZero, 0)
	surveytest.Commit(t, c, "two\nlines", ordersZero, 0)
	surveytest.NewWriter(t, c, "live").Write(ordersZero, 1)
	env := []string{"ONCELOG_PROFILE_DIR=" + t.TempDir()}
	execute(t, env, "profile", "add", "dev", "-b", c.Addrs[0])
	split := strings.Replace(c.Addrs[0], ":", " : ", 1) // as bash passes it
	for line, want := range map[string]string{
		"": "health", "help": "kafka-topics", "config": "check", "config check x": "--all",
		"check": "--live", "secure": "renew", "secure close": "--force", "allow alice": "read",
		"--set": "log.dirs=", "--set a=b": "--log-level", "config get": "listeners",
		"user add x --format": "kcat", "topics": "trim", "--profile dev": "topic",
		"topic describe": "orders", "topic describe orders": "!orders", "topic create": "!orders",
		"topic delete": "!__consumer_offsets", "topic trim --partition 0": "orders",
		"topic set orders": "retention.ms=", "topic set orders --reset": "disk.budget.exempt",
		"groups": "billing", "group describe": "billing", "explain group": "!lines",
		"queue": "!billing", "clients --group =": "billing", "groups move g --topic": "orders",
		"transactions abort": "live", "allow alice read": "orders", "profile use": "local",
		"produce -k 7": "orders", "consume --follow": "orders", "consume orders --group": "billing",
		"profile remove": "dev", "groups --profile": "dev",
		"topic describe --profile nope":                         "!orders",
		"topic describe --command-config /dev/null -b " + split: "orders",
	} {
		_, stdout, stderr := execute(t, env, strings.Fields("completion --words -- "+line)...)
		word, absent := strings.CutPrefix(want, "!")
		if slices.Contains(strings.Fields(stdout), word) == absent || stderr != "" {
			t.Errorf("%q: want %s in\n%s%s", line, want, stdout, stderr)
		}
	}
}

// The shell must not run a name while it completes, nor when it then reads the completed line.
func TestBashCompletionTreatsNamesAsText(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	t.Chdir(t.TempDir())
	const names = "$(touch ran)\n`touch ran`\na b;touch ran\n*\nit's\n"
	writeFiles(t, map[string]string{"names": names})
	_, script, _ := execute(t, nil, "completion", "bash")
	out, err := exec.Command("bash", "--norc", "-c", script+`
		broker() { cat names; }
		COMP_WORDS=(broker groups '') COMP_CWORD=2
		_broker broker ''
		eval "printf '%s\n' ${COMPREPLY[*]}"`).CombinedOutput()
	if _, ran := os.Stat("ran"); err != nil || string(out) != names || ran == nil {
		t.Errorf("%v, %v:\n%s", err, ran, out)
	}
}
