//go:build interop && !race

package docs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/config"
	"oncelog/tests/brokertest"
)

func TestReadmeCommands(t *testing.T) {
	// go test ./... is what runs this test.
	readme := read(t, "README.md")
	last := "$ go test ./...\n"
	if !strings.Contains(readme, last) {
		t.Errorf("README.md lacks %q", last)
	}
	runTranscript(t, strings.Replace(readme, last, "", 1))
}

func TestTutorialCommands(t *testing.T) { runTranscript(t, read(t, "docs/start.md")) }

// The commands find the login of a secured broker on this machine by themselves.
func TestTutorialCommandsOnASecuredBroker(t *testing.T) {
	page, _, _ := strings.Cut(read(t, "docs/start.md"), "## Open the console")
	start := "$ oncelog 2>broker.log &\n"
	page = strings.Replace(page, start, "$ oncelog secure\n...\n"+start, 1)
	page = regexp.MustCompile(`msg=ready listeners=.*`).ReplaceAllString(page,
		"msg=ready listeners=SASL_SSL://... locked=true")
	runTranscript(t, page+"```console\n$ kill %1\n```\n")
}

// runTranscript runs the commands of a page's console blocks in one shell. Each must succeed and
// print what the page shows, where "..." stands for any text and the amount of white space does not
// matter. The output of a command that ends with & is not compared.
func runTranscript(t *testing.T, page string) {
	page = strings.Join(blocks(t, "console", page), "")
	dir := t.TempDir()
	script, toPage := prelude(t, dir, page)
	// A command continues on lines that are indented, and on the done of a loop.
	steps := regexp.MustCompile(`(?m)^\$ (.*\n(?:  .*\n|done\n)*)((?:\n|[^$\n].*\n)*)`).
		FindAllStringSubmatch(page, -1)
	for i, step := range steps {
		command := address.ReplaceAllString(step[1], "$${address[$1]}")
		output := fmt.Sprint(i)
		if regexp.MustCompile(`&( +#.*)?\n$`).MatchString(command) {
			output = "background"
		}
		script += fmt.Sprintf(": >\"$out/%d\"; {\n%s} >>\"$out/%s\" 2>&1 </dev/null\n",
			i, command, output)
	}
	log, err := bash(t, dir, script+"wait\n")
	for i, step := range steps {
		raw, missing := os.ReadFile(filepath.Join(dir, fmt.Sprint(i)))
		got := toPage.Replace(killNotice.ReplaceAllString(string(raw), ""))
		if missing != nil || !shows(step[2], got) {
			t.Fatalf("$ %sprints:\n%s\nbut the page shows:\n%s\n%s%v",
				step[1], got, step[2], log, err)
		}
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
}

var (
	// address matches an address of the manual. In a loop, its port contains the node's number.
	address = regexp.MustCompile(`127\.0\.0\.1:((?:\d|\$\{n\})+)`)
	// killNotice matches bash's report of a killed job, which it prints during a later command.
	killNotice = regexp.MustCompile(`(?m)^bash: .* Killed .*\n`)
)

// prelude returns the start of a script that works in dir. It maps each port of the page, and the
// broker's default ports, to a free address. The Replacer maps those addresses back.
func prelude(t *testing.T, dir, page string) (string, *strings.Replacer) {
	repository, err := filepath.Abs(root)
	must(t, err)
	script := fmt.Sprintf("out=%q repository=%q\n", dir, repository) +
		`go() { command go -C "$repository" "${@/#bin\//$PWD/bin/}"; }` + "\n"
	defaults := config.OutOfTheBox + "http.listener=127.0.0.1:9644\n"
	free := map[string]string{}
	var back []string
	for _, pattern := range matches(address.String(), page+defaults) {
		for _, n := range []string{"1", "2", "3"} {
			if port := strings.ReplaceAll(pattern, "${n}", n); free[port] == "" {
				free[port] = brokertest.FreeAddr(t)
				script += fmt.Sprintf("address[%s]=%s\n", port, free[port])
				back = append(back, free[port], "127.0.0.1:"+port)
			}
		}
	}
	script += fmt.Sprintf("cat >defaults <<END\n%sEND\nexport ONCELOG_DEFAULTS=$PWD/defaults\n",
		address.ReplaceAllString(defaults, "$${address[$1]}"))
	return script, strings.NewReplacer(back...)
}

// bash runs a script up to its first failure, and then kills the processes that it has left.
func bash(t *testing.T, dir, script string, env ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "KAFKA_") && !strings.HasPrefix(variable, "ONCELOG_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir(), "ONCELOG_PROFILE_DIR="+t.TempDir())
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	if err != nil && cmd.Process != nil {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	return string(out), err
}

func shows(want, got string) bool {
	squeeze := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	pattern := strings.ReplaceAll(regexp.QuoteMeta(squeeze(want)), `\.\.\.`, ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(squeeze(got))
}
