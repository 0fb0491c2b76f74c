package brokertest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"oncelog/internal/testenv"
)

// Race reports whether the test and the broker are built with the race detector.
const Race = testenv.Race

// binaryDir holds the broker binary of this test process. Main removes it.
var binaryDir string

var buildBroker = sync.OnceValues(func() (name string, err error) {
	if name := os.Getenv("ONCELOG_BROKER"); name != "" {
		return name, nil
	}
	binaryDir, err = os.MkdirTemp("", "oncelog-broker-")
	if err != nil {
		return "", err
	}
	if !Race && (useRelease || runsBenchmarks()) {
		return buildRelease(binaryDir)
	}
	return Build("oncelog/cmd/broker", binaryDir)
})

var useRelease bool

// UseRelease makes [Binary] return the binary that is shipped, as it does with -bench. Tests that
// measure the broker call it before [Main].
func UseRelease() { useRelease = true }

func runsBenchmarks() bool {
	pattern := flag.Lookup("test.bench")
	return pattern != nil && pattern.Value.String() != ""
}

// buildRelease builds the binary that is shipped into dir and returns its path.
func buildRelease(dir string) (string, error) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "oncelog").Output()
	if err != nil {
		return "", fmt.Errorf("locate the oncelog module: %w", err)
	}
	name := filepath.Join(dir, "broker")
	script := filepath.Join(strings.TrimSpace(string(root)), "packaging", "build")
	if out, err := exec.Command(script, name).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return name, nil
}

// Build builds the main package pkg into dir and returns the path of the binary.
func Build(pkg, dir string) (string, error) {
	// Unlike go build, go run keeps the linked binary in the build cache, so all test packages
	// share one link. With -exec cp it runs "cp BINARY name" instead of the program.
	name := filepath.Join(dir, path.Base(pkg))
	cmd := exec.Command("go", "run", fmt.Sprintf("-race=%t", Race), "-exec", "cp", pkg, name)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return name, openSources(pkg)
}

// openSources opens the directories and embedded files that pkg is built from. go test reuses a
// result until a file changes that the test itself has opened. It does not see what go run reads.
func openSources(pkg string) error {
	const format = `{{if and .Module .Module.Main}}{{.Dir}}
{{range .EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{end}}`
	names, err := exec.Command("go", "list", "-deps", "-f", format, pkg).Output()
	for name := range strings.Lines(string(names)) {
		if f, err := os.Open(strings.TrimSuffix(name, "\n")); err == nil {
			f.Close()
		}
	}
	return err
}

// Binary returns the path of the broker binary. The first call builds it.
func Binary(t testing.TB) string {
	t.Helper()
	name, err := buildBroker()
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// Main calls run, normally [testing.M.Run], removes the broker binary and returns the exit code.
// It raises the default of -parallel, because the tests mostly wait for other processes.
func Main(run func() int) int {
	if !flag.Parsed() && !Race {
		flag.Set("test.parallel", "16")
	}
	defer func() { os.RemoveAll(binaryDir) }()
	// The user's profiles must not redirect the commands that tests run.
	os.Setenv("ONCELOG_PROFILE_DIR", os.DevNull)
	os.Unsetenv("ONCELOG_PROFILE")
	os.Unsetenv("ONCELOG_BOOTSTRAP_SERVER")
	return run()
}
