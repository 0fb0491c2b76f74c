package brokertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"oncelog/internal/testenv"
)

// Node controls one node of a [Cluster]. Its addresses and directory stay the same across restarts.
// [Broker.Addr] is the address that it listens on, even behind a proxy.
type Node struct {
	Broker
	cluster    *Cluster
	id         int32
	roles      string
	controller string // address of the CONTROLLER listener
	httpAddr   string
	advertised struct{ client, controller string }
	settings   []string
	runs       []*process // oldest first
}

// ID returns the node id.
func (n *Node) ID() int32 { return n.id }

// ControllerAddr returns the address that the CONTROLLER listener is bound to.
func (n *Node) ControllerAddr() string { return n.controller }

// Set appends key=value lines to the node's server.properties, effective from its next start. The
// last line for a key wins, so they also override listeners, voters and the node id.
func (n *Node) Set(settings ...string) { n.settings = append(n.settings, settings...) }

// Bootstrap replaces the node's list of voters by the addresses of controllers, from its next
// start.
func (n *Node) Bootstrap(controllers ...*Node) {
	var addrs []string
	for _, c := range controllers {
		addrs = append(addrs, c.advertised.controller)
	}
	n.Set("controller.quorum.voters=",
		"controller.quorum.bootstrap.servers="+strings.Join(addrs, ","))
}

// SetBinary makes the node run another binary, such as an earlier release, from its next start.
func (n *Node) SetBinary(file string) { n.binary = file }

// Advertise sets the addresses under which clients and other nodes reach the node, such as those of
// proxies. client goes into advertised.listeners, and controller into the controller.quorum.voters
// of every node that starts afterwards.
func (n *Node) Advertise(client, controller string) {
	n.advertised.client = client
	n.advertised.controller = controller
}

// Launch starts the process without waiting for it.
func (n *Node) Launch() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("node %d is already running", n.id)
	}
	n.launch([]string{"--config", n.WriteConfig()})
	n.runs = append(n.runs, n.process)
}

// WriteConfig writes the node's server.properties, as Launch does, and returns its name.
func (n *Node) WriteConfig() string {
	n.t.Helper()
	client := "PLAINTEXT://" + n.addr
	controller := "CONTROLLER://" + n.controller
	listeners := client + "," + controller
	advertised := "PLAINTEXT://" + n.advertised.client
	switch n.roles {
	case "broker":
		listeners = client
	case "controller":
		listeners = controller
		advertised = "CONTROLLER://" + n.advertised.controller
	}
	lines := append([]string{
		"process.roles=" + n.roles,
		fmt.Sprint("node.id=", n.id),
		"controller.quorum.voters=" + n.cluster.voters(),
		"listeners=" + listeners,
		"advertised.listeners=" + advertised,
		"controller.listener.names=CONTROLLER",
		"log.dirs=" + n.Dir(),
		"http.listener=" + n.httpAddr,
	}, n.settings...)
	file := filepath.Join(n.dir, "server.properties")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		n.t.Fatal(err)
	}
	return file
}

// WaitReady blocks until the launched process serves clients.
func (n *Node) WaitReady() {
	n.t.Helper()
	n.WaitLog(readyMark)
}

// Restart starts the node after Kill or Stop and blocks until it is ready, which needs a majority
// of the voters. [Cluster.Start] restarts several nodes.
func (n *Node) Restart() {
	n.t.Helper()
	n.Launch()
	n.WaitReady()
}

// WaitLog blocks until the log of the current process contains text.
func (n *Node) WaitLog(text string) {
	n.t.Helper()
	// The log of an exited process is complete.
	testenv.Poll(readyTimeout, func() bool { return !n.Running() || n.process.log.Count(text) > 0 })
	switch {
	case n.process.log.Count(text) > 0:
	case n.Running():
		n.t.Fatalf("node %d did not log %q within %v", n.id, text, readyTimeout)
	default:
		n.t.Fatalf("node %d exited before it logged %q: %v", n.id, text, n.process.err)
	}
}

// WaitRefused blocks until the launched process exits with an error, and returns its log. Errors in
// that log do not fail the test.
func (n *Node) WaitRefused() string {
	n.t.Helper()
	n.process.errorsAllowed = true
	select {
	case <-n.process.exited:
	case <-time.After(readyTimeout):
		n.t.Fatalf("node %d still runs after %v", n.id, readyTimeout)
	}
	if n.process.err == nil {
		n.t.Fatalf("node %d exited without an error", n.id)
	}
	return n.Log()
}

// Running reports whether the node has a process, paused or not.
func (n *Node) Running() bool { return n.process != nil && n.process.running() }

// Pause freezes the process with SIGSTOP. Its sockets stay open.
func (n *Node) Pause() { n.process.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (n *Node) Resume() { n.process.cmd.Process.Signal(syscall.SIGCONT) }

// Wipe removes the log directory of a node that is not running.
func (n *Node) Wipe() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("node %d is running", n.id)
	}
	if err := os.RemoveAll(n.Dir()); err != nil {
		n.t.Fatal(err)
	}
}

// Logs returns the standard error of all processes of the node, oldest first.
func (n *Node) Logs() string {
	var all strings.Builder
	for _, p := range n.runs {
		all.WriteString(p.log.String())
	}
	return all.String()
}

// AllowErrors keeps the errors that the running process logs from failing the test.
func (n *Node) AllowErrors() { n.process.errorsAllowed = true }
