//go:build interop && linux

package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// fakeSteps replaces .ci/steps.sh. The variables FAIL, SKIP and KILL name a step that ends so.
// After the step that FILL names, no file can grow, as on a full disk. The step that EDIT
// names changes a file.
const fakeSteps = `. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
trap clean_up EXIT
trap '' XFSZ
fake() {
	echo "$1" >>"$RAN"
	[ "$1" != "${KILL:-}" ] || { clean_up; kill -KILL $$; }
	[ "$1" != "${EDIT:-}" ] || echo >red/a
	[ "$1" != "${FILL:-}" ] || ulimit -f 0
	[ "$1" != "${SKIP:-}" ] || skip 'it is told to' || return
	[ "$1" != "${FAIL:-}" ]
}
for name in shells test race_build lint compat sim race red green blue; do
	eval "step_$name() { fake $name; }"
done
step_fuzz() { fake "fuzz:$1"; }
`

const fakeOptional = `# A comment.
red    1  red common
green  2  green
          common :!common/other
blue   3  blue
`

const fakeLong = `. "$(dirname "$0")/steps.sh"
. .ci/resume.sh
all=(red green fuzz:codec blue)
run_long "$@"
`

// A repository has the real scripts that choose and resume, and fake steps.
type repository struct {
	t     *testing.T
	dir   string
	cache string
}

// newRepository returns a repository whose baseline is the parent of HEAD.
func newRepository(t *testing.T) *repository {
	r := &repository{t: t, dir: t.TempDir(), cache: t.TempDir()}
	for _, name := range []string{"run", "lib.sh", "choose.sh", "resume.sh", "fuzz", "shard"} {
		r.write(".ci/"+name, readFile(t, filepath.Join(root, ".ci", name)))
	}
	r.write(".ci/steps.sh", fakeSteps)
	r.write(".ci/optional", fakeOptional)
	r.write(".ci/long", fakeLong)
	r.write("codec/codec_test.go", "func "+"FuzzCodec()\n")
	for _, name := range []string{"red/a", "green/a", "blue/a", "common/a", "go.mod"} {
		r.write(name, "")
	}
	r.git("init", "-q")
	r.write(".ci/baseline", "# A comment.\n"+r.commit()+"\n")
	r.commit()
	return r
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func (r *repository) write(name, text string) {
	r.t.Helper()
	name = filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
		r.t.Fatal(err)
	}
}

// command returns a command that sees none of the variables of a surrounding check.
func (r *repository) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = r.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + r.cache, "XDG_CONFIG_HOME=/dev/null"}
	return cmd
}

func (r *repository) git(args ...string) string {
	r.t.Helper()
	git := []string{"git", "-c", "user.name=test", "-c", "user.email=test@example.com"}
	out, err := r.command(slices.Concat(git, args)...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("git %v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commit commits all files and returns the commit's hash.
func (r *repository) commit() string {
	r.t.Helper()
	r.git("add", "-A")
	r.git("commit", "-q", "--allow-empty", "-m", "change")
	return r.git("rev-parse", "HEAD")
}

// An outcome is what a script has done.
type outcome struct {
	passed bool
	output string
	steps  []string // that ran, in the order of their names
}

// run runs a shell command.
func (r *repository) run(command string) outcome {
	r.t.Helper()
	r.write(".git/ran", "")
	ran := filepath.Join(r.dir, ".git", "ran")
	cmd := r.command("bash", "-c", command)
	cmd.Env = append(cmd.Env, "RAN="+ran)
	out, err := cmd.CombinedOutput()
	steps := strings.Fields(readFile(r.t, ran))
	slices.Sort(steps)
	return outcome{passed: err == nil, output: string(out), steps: steps}
}

// expect runs a command, and checks its result and which steps ran beside those that always do.
func (r *repository) expect(command string, passes bool, steps string) outcome {
	r.t.Helper()
	o := r.run(command)
	optional := slices.DeleteFunc(slices.Clone(o.steps), func(step string) bool {
		return slices.Contains(alwaysRun, step)
	})
	if got := strings.Join(optional, " "); got != steps || o.passed != passes {
		r.t.Fatalf("%s: ran %q and passed=%t, want %q and %t\n%s",
			command, got, o.passed, steps, passes, o.output)
	}
	return o
}

var alwaysRun = strings.Fields("compat lint race race_build shells sim test")

func (o outcome) prints(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(o.output), " "), text) {
			t.Errorf("the output lacks %q:\n%s", text, o.output)
		}
	}
}
