//go:build prometheus

package operations

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// prometheusManual returns the code blocks of the manual's section, by their language.
func prometheusManual(t *testing.T) map[string]string {
	_, section, _ := strings.Cut(readFile(t, "../../docs/operations.md"),
		"\n### Prometheus for a secured cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := map[string]string{}
	block := regexp.MustCompile("(?s)```(\\w+)\n(.*?)```")
	for _, m := range block.FindAllStringSubmatch(section, -1) {
		blocks[m[1]] += m[2]
	}
	return blocks
}

// replaceIn replaces a text that the manual must have.
func replaceIn(t *testing.T, block, old, with string) string {
	t.Helper()
	if !strings.Contains(block, old) {
		t.Fatalf("the manual lacks %q in\n%s", old, block)
	}
	return strings.ReplaceAll(block, old, with)
}

// A prometheus is the address of a running server.
type prometheus string

// startPrometheus runs the program in $PROMETHEUS, or else the one in PATH.
func startPrometheus(t *testing.T, config string) prometheus {
	addr := brokertest.FreeAddr(t)
	cmd := exec.Command(cmp.Or(os.Getenv("PROMETHEUS"), "prometheus"), "--config.file="+config,
		"--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+addr)
	var log testenv.LogBuffer
	cmd.Stderr = &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Log(&log)
		}
	})
	return prometheus(addr)
}

// instances returns the sorted instances in the result of a query.
func (p prometheus) instances(query string) (found []string, err error) {
	resp, err := http.Get("http://" + string(p) + "/api/v1/query?query=" + url.QueryEscape(query))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", query, resp.Status)
	}
	var body struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	err = json.NewDecoder(resp.Body).Decode(&body)
	for _, r := range body.Data.Result {
		found = append(found, r.Metric["instance"])
	}
	slices.Sort(found)
	return found, err
}

// await blocks until a query has one result for each of the instances, and no other.
func (p prometheus) await(t *testing.T, limit time.Duration, query string, instances ...string) {
	t.Helper()
	want := slices.Sorted(slices.Values(instances))
	testenv.Eventually(t, limit, func() error {
		got, err := p.instances(query)
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("%s has %q, want %q", query, got, want)
		}
		return err
	})
}

// The test changes only the manual's addresses and its path of the installed rules. So it waits for
// as long as an operator would.
func TestTheManualsPrometheusAlertsOnADeadNode(t *testing.T) {
	manual := prometheusManual(t)
	config := manual["yaml"]
	var targets, listeners []string
	for i := range 3 {
		target := brokertest.FreeAddr(t)
		_, port, _ := net.SplitHostPort(target)
		targets = append(targets, target)
		setting := replaceIn(t, manual["properties"], "9644", port)
		listeners = append(listeners, strings.TrimSpace(setting))
		config = replaceIn(t, config, fmt.Sprintf("node%d:9644", i+1), target)
	}
	f := newFleet(t)
	f.run("secure", 0)
	f.machines[0].start("--set", listeners[0])
	for _, listener := range listeners[1:] {
		m := newMachine(t)
		m.start("join", f.invite(""), "--set", listener)
		f.machines = append(f.machines, m)
	}
	f.awaitRest(3, 3, 0)

	bin := t.TempDir()
	must(t, os.Symlink(brokertest.Binary(t), filepath.Join(bin, "oncelog")))
	rules, err := filepath.Abs("../../packaging/alerts.yaml")
	must(t, err)
	shell := exec.Command("sh", "-ec",
		replaceIn(t, manual["sh"], "/usr/share/doc/oncelog/alerts.yaml", "'"+rules+"'"))
	shell.Dir = t.TempDir()
	shell.Env = []string{
		"PATH=" + bin + ":" + os.Getenv("PATH"), "ONCELOG_CONFIG=" + f.machines[0].file,
	}
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := filepath.Join(shell.Dir, "prometheus.yml")
	must(t, os.WriteFile(file, []byte(config), 0o600))

	p := startPrometheus(t, file)
	p.await(t, timeout, "oncelog_build_info and on (instance) up == 1", targets...)
	p.await(t, timeout, `ALERTS{alertstate="firing"}`)
	f.machines[2].kill()
	p.await(t, 4*time.Minute, `ALERTS{alertname="OncelogDown", alertstate="firing"}`, targets[2])
	p.await(t, timeout, "up == 1", targets[:2]...)
}
