package operations

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// A process is a broker that takes its settings from variables, as in a container.
type process struct {
	*exec.Cmd
	t   *testing.T
	log string // the file of its standard error
}

func launch(t *testing.T, env []string, args ...string) *process {
	dir := t.TempDir()
	p := &process{exec.Command(brokertest.Binary(t), args...), t, filepath.Join(dir, "log")}
	log, err := os.Create(p.log)
	must(t, err)
	defer log.Close()
	p.Dir = dir
	p.Stderr = log
	p.Env = append([]string{
		"KAFKA_LOG_DIRS=" + filepath.Join(dir, "data"), "KAFKA_HTTP_LISTENER=",
		"GORACE=atexit_sleep_ms=0",
	}, env...)
	must(t, p.Start())
	t.Cleanup(func() {
		p.Process.Kill()
		p.Wait()
		if t.Failed() {
			t.Log(readFile(t, p.log))
		}
	})
	return p
}

// awaitLine returns the first line of the log that contains text.
func (p *process) awaitLine(text string) (found string) {
	p.t.Helper()
	testenv.Eventually(p.t, timeout, func() error {
		for found = range strings.Lines(readFile(p.t, p.log)) {
			if strings.Contains(found, text) {
				return nil
			}
		}
		return fmt.Errorf("the log lacks %q", text)
	})
	return found
}

// stop ends the process with SIGTERM.
func (p *process) stop() {
	p.t.Helper()
	must(p.t, p.Process.Signal(syscall.SIGTERM))
	must(p.t, p.Wait())
}

// loopback returns a replacer that gives each group of addresses one free address on this machine.
func loopback(t *testing.T, groups ...[]string) *strings.Replacer {
	var pairs []string
	for _, group := range groups {
		free := brokertest.FreeAddr(t)
		for _, address := range group {
			pairs = append(pairs, address, free)
		}
	}
	return strings.NewReplacer(pairs...)
}

const firstOfThree = `CLUSTER_ID=7Hq2vXkTQ1eYb0sLr3mWdg
KAFKA_NODE_ID=1
KAFKA_PROCESS_ROLES=broker,controller
KAFKA_CONTROLLER_QUORUM_VOTERS=1@{voter1},2@{voter2},3@{voter3}
KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
KAFKA_LISTENERS=PLAINTEXT://{inside},CONTROLLER://{voter1},HOST://{outside}
KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{inside},HOST://{outside}
KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
KAFKA_DEFAULT_REPLICATION_FACTOR=3
KAFKA_MIN_INSYNC_REPLICAS=2
KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3
KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3
KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=2`

const brokerOnly = `process.roles=broker
node.id=11
controller.quorum.voters=1@{voter1},2@{voter2},3@{voter3}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
listeners=PLAINTEXT://{outside}
advertised.listeners=PLAINTEXT://{outside}`

func placeholders(t *testing.T) *strings.Replacer {
	return loopback(t, []string{"{voter1}"}, []string{"{voter2}"}, []string{"{voter3}"},
		[]string{"{inside}"}, []string{"{outside}"})
}

// One node of a file with three voters names those that it waits for, serves nobody, and ends on a
// signal without waiting for them.
func TestLoneVoterWaitsUntilItIsStopped(t *testing.T) {
	takeTurn(t)
	for name, start := range map[string]func(*testing.T, *strings.Replacer) *process{
		"variables": func(t *testing.T, r *strings.Replacer) *process {
			return launch(t, strings.Fields(r.Replace(firstOfThree)))
		},
		"broker only": func(t *testing.T, r *strings.Replacer) *process {
			file := filepath.Join(t.TempDir(), "broker.properties")
			must(t, os.WriteFile(file, []byte(r.Replace(brokerOnly)), 0o600))
			return launch(t, nil, "--config", file)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := placeholders(t)
			p := start(t, r)
			line := p.awaitLine("waiting for the ")
			for _, voter := range []string{"{voter2}", "{voter3}"} {
				if !strings.Contains(line, r.Replace(voter)) {
					t.Errorf("%s is not named in %s", r.Replace(voter), line)
				}
			}
			began := time.Now()
			must(t, p.Process.Signal(syscall.SIGTERM))
			defer time.AfterFunc(timeout, func() { p.Process.Kill() }).Stop()
			must(t, p.Wait())
			log := readFile(t, p.log)
			if took := time.Since(began); took > 5*time.Second ||
				strings.Contains(log, "msg=ready") || strings.Contains(log, "capped") {
				t.Errorf("stopped after %v", took)
			}
		})
	}
}

// Two of three voters cannot form a cluster. They are alive, and ready once the third has started.
func TestWaitingVoterIsAliveButNotReady(t *testing.T) {
	takeTurn(t)
	r := placeholders(t)
	start := func(id string) (url string) {
		address := brokertest.FreeAddr(t)
		own := strings.NewReplacer("NODE_ID=1", "NODE_ID="+id, "://{voter1}", "://{voter"+id+"}",
			"{inside}", brokertest.FreeAddr(t), "{outside}", brokertest.FreeAddr(t))
		env := strings.Fields(r.Replace(own.Replace(firstOfThree)))
		launch(t, append(env, "KAFKA_HTTP_LISTENER="+address))
		return "http://" + address
	}
	await := func(url, want string) {
		t.Helper()
		testenv.Eventually(t, timeout, func() error {
			resp, err := http.Get(url)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			got := fmt.Sprint(resp.StatusCode, " ", string(body))
			if !strings.HasPrefix(got, want) {
				return fmt.Errorf("%s: %s", url, got)
			}
			return err
		})
	}
	url := start("1")
	start("2")
	const waiting = "503 not ready: waiting for the other voters, with 2 of 3 reachable"
	for _, path := range []string{"/readyz", "/v1/status/ready", "/metrics", "/"} {
		await(url+path, waiting)
	}
	await(url+"/healthz", "200 ok")
	start("3")
	await(url+"/readyz", "200 ready")
	await(url+"/metrics", "200 # HELP")
}

// The manual's advice for running one node of such a file, also after it has waited for the others.
func TestOneVoterMakesASingleNode(t *testing.T) {
	takeTurn(t)
	r := placeholders(t)
	env := append(strings.Fields(r.Replace(firstOfThree)), "KAFKA_LOG_DIRS="+t.TempDir())
	waiting := launch(t, env)
	waiting.awaitLine("waiting for the other voters")
	waiting.stop()

	launch(t, append(env, r.Replace("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{voter1}"))).
		awaitLine("msg=ready")
	o := connect(t, r.Replace("{outside}"))
	o.run(createOrders, 0)
	o.produce()
	o.run("cluster", 0, "is healthy: 1 node, 1 topic, 3 partitions")
	o.run("cluster replace 1", 1, "node 1 is running")
}

func TestSingleNodeWithoutAnIDRestarts(t *testing.T) {
	takeTurn(t)
	env := []string{"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0", "KAFKA_LOG_DIRS=" + t.TempDir()}
	for range 2 {
		p := launch(t, env, "--config", os.DevNull)
		p.awaitLine("node=0")
		p.stop()
	}
}
