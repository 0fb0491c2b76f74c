package operations

import (
	"crypto/x509/pkix"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/security/tlsconfig"
)

// snapshot returns copies of the data directories of running machines, as of one instant.
func snapshot(t *testing.T, machines ...*machine) (copies []string) {
	t.Helper()
	signalAll(t, syscall.SIGSTOP, machines)
	defer signalAll(t, syscall.SIGCONT, machines)
	for _, m := range machines {
		to := filepath.Join(t.TempDir(), "snapshot")
		// A process may finish a rename while it stops.
		testenv.Eventually(t, timeout, func() error {
			must(t, os.RemoveAll(to))
			return exec.Command("cp", "-a", m.data, to).Run()
		})
		copies = append(copies, to)
	}
	return copies
}

func signalAll(t *testing.T, signal syscall.Signal, machines []*machine) {
	for _, m := range machines {
		must(t, m.broker.Process.Signal(signal))
	}
}

// crash kills machines at the same instant.
func crash(t *testing.T, machines ...*machine) {
	signalAll(t, syscall.SIGSTOP, machines)
	for _, m := range machines {
		m.kill()
	}
}

func (m *machine) putBack(snapshot string) {
	must(m.t, os.RemoveAll(m.data))
	must(m.t, os.Rename(snapshot, m.data))
}

func startAll(machines ...*machine) {
	for _, m := range machines {
		m.launch("serve")
	}
	for _, m := range machines {
		m.broker.awaitLine("msg=ready")
	}
}

// write produces lines to the topic orders, with an idempotent producer of its own.
func (o *operator) write(lines ...string) {
	o.t.Helper()
	_, err := o.try("produce orders", strings.Join(lines, "\n"), 0)
	must(o.t, err)
}

func TestOnlyVoterIsPutBack(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 2)
	voter := f.machines[0]
	observer := f.machines[1]
	old := snapshot(t, voter)
	f.fill()
	f.write("before")
	voter.kill()
	voter.putBack(old[0])
	voter.launch("serve")
	voter.broker.awaitLine(`stop node 2 and run \"oncelog cluster recover\" there`)
	observer.await("cluster", 1, "Node 1 does not lead, because its disk has gone back in time")
	observer.run("doctor", 1, "The nodes disagree")

	observer.broker.stop()
	observer.run("cluster recover --yes", 0, `Node 2 becomes the only voter\.`)
	observer.start("serve")
	voter.broker.awaitLine("msg=ready")
	f.await("cluster", 0, "is healthy: 2 nodes")
	f.write("after")
	f.run("consume orders", 0, "^paid\nbefore\nafter\n")
}

func TestSnapshotIsPutBackAfterACrash(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.fill()
	stale := f.machines[2]
	late := f.machines[1]
	old := snapshot(t, stale)
	f.write("acknowledged")
	crash(t, f.machines...)
	stale.putBack(old[0])
	startAll(f.machines[0], stale)
	f.await("cluster", 1, "it waits for node 2", `"oncelog cluster elect"`)
	f.run("explain topic orders", 1, `it waits for \[2\]`, "cluster elect")
	f.run("cluster elect", 1, "--yes")
	f.run("cluster elect --dry-run", 0, `would elect .*orders-0.*wait for node 2`)
	f.run("cluster elect --yes", 0, "Elected the longest running log of 1 partition")
	f.await("consume orders", 0, "^paid\nacknowledged\n")

	late.start("serve")
	f.awaitHealthy()
	f.run("cluster verify", 0, "1 equal, 0 different")
	f.run("cluster elect", 0, "No partition waits")
}

// The shell's * skips dot files, so those of the last stop stay beside the old logs.
func TestOldCopyWithoutDotFilesNeedsConsent(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.run("topic create orders -p 3 -r 1 balancer.min.replication.factor=1", 0)
	f.awaitHealthy()
	m := f.machines[2]
	old := snapshot(t, m)
	m.broker.stop()
	m.start("serve")
	f.awaitHealthy()
	m.broker.stop()
	const restore = `rm -rf "$1"/* && cp -a "$2"/* "$1"`
	must(t, exec.Command("sh", "-c", restore, "sh", m.data, old[0]).Run())
	m.run("serve", 1, `is an old copy.*create the empty file \S+/accept-old-copy`)

	consent := filepath.Join(m.data, "accept-old-copy")
	must(t, os.WriteFile(consent, nil, 0o644))
	m.start("serve")
	f.awaitHealthy()
	if _, err := os.Stat(consent); !os.IsNotExist(err) {
		t.Errorf("the consent outlasts the registration: %v", err)
	}
}

func TestCloneNeverTakesThePlaceOfItsOriginal(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.fill()
	original := f.machines[2]
	clone := newMachine(t)
	clone.putBack(snapshot(t, original)[0])
	clone.run("serve", 1, `(?m)^oncelog: .*a copy of a node that is running.*join TOKEN" here`)
	f.await("cluster", 0, "Warning: a copy of node 3 was started as "+clone.addr)
	original.broker.stop()
	clone.run("serve", 1, `refused\.txt blocks the start`)
	original.start("serve")
	f.awaitHealthy()

	// It may be the real disk, so only the operator sets it aside.
	token := f.invite("")
	clone.run("serve --set join.token="+token, 1, `^oncelog: \S+refused\.txt blocks the start`)
	clone.start("join", token)
	f.await("cluster", 0, "is healthy: 4 nodes")
}

func TestRecoveryRefusesBesideExpiredCertificates(t *testing.T) {
	takeTurn(t)
	dir := t.TempDir()
	ca, err := tlsconfig.NewAuthority("own", time.Hour)
	must(t, err)
	certify := func(name string, validity time.Duration) string {
		id, err := ca.Issue(pkix.Name{CommonName: "node"}, []string{"127.0.0.1"}, validity)
		must(t, err)
		file := filepath.Join(dir, name+".pem")
		must(t, os.WriteFile(file+".new", append(id.KeyPEM(), id.CertPEM()...), 0o600))
		must(t, os.Rename(file+".new", file))
		return file
	}
	must(t, os.WriteFile(filepath.Join(dir, "ca.pem"), ca.CertPEM(), 0o600))
	f := newFleet(t)
	f.run("secure --ca "+filepath.Join(dir, "ca.pem")+" --cert "+certify("1", time.Hour), 0)
	f.machines[0].start()
	token := f.invite("")
	for _, name := range []string{"2", "3"} {
		m := newMachine(t)
		m.start("join", token, "--cert", certify(name, time.Hour))
		f.machines = append(f.machines, m)
	}
	f.fill()
	stopped := f.machines[2]
	stopped.broker.stop()
	for i, m := range f.machines[:2] {
		m.expects = "TLS certificate has expired"
		certify(fmt.Sprint(i+1), 3*time.Second)
	}
	f.await("topic list", 1, "expired")
	stopped.run("cluster recover --yes", 1, "needs no recovery")

	crash(t, f.machines[:2]...)
	stopped.run("cluster recover --dry-run", 0,
		`Node 1 counts as lost, because 127\.0\.0\.1:\d+ refuses connections`)
}

// The procedure is that of "Snapshots and clones" in cluster-reference.md.
func TestAllNodesAreRestoredFromSnapshots(t *testing.T) {
	for _, kind := range []string{"one-instant", "one-after-another"} {
		t.Run(kind, func(t *testing.T) {
			takeTurn(t)
			f := startFleet(t, 3)
			f.fill()
			var copies []string
			want := "^paid\n"
			if kind == "one-instant" {
				copies = snapshot(t, f.machines...)
			}
			for i, m := range f.machines[len(copies):] {
				f.run(fmt.Sprint("topic create topic", i), 0)
				f.write(fmt.Sprint(i))
				want += fmt.Sprint(i, "\n")
				f.await("cluster", 0)
				copies = append(copies, snapshot(t, m)...)
			}
			f.machines[1].broker.stop()
			f.machines[1].start("serve")
			f.write("given up")

			for i, m := range f.machines {
				m.broker.stop()
				m.putBack(copies[i])
			}
			startAll(f.machines...)
			f.awaitHealthy()
			f.write("new")
			f.run("consume orders", 0, want+"new\n")
			f.run("cluster verify", 0, " 0 different")
		})
	}
}

// The node without a snapshot was in sync, so every partition waits for it.
func TestClusterIsRestoredWithoutOneSnapshot(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.fill()
	copies := snapshot(t, f.machines[:2]...)
	f.write("given up")
	for _, m := range f.machines {
		m.broker.stop()
	}
	emptied := f.machines[2]
	must(t, os.RemoveAll(emptied.data))
	for i, m := range f.machines[:2] {
		m.putBack(copies[i])
	}
	startAll(f.machines[:2]...)
	f.await("cluster", 1, "it waits for node 3", "oncelog cluster elect")
	f.await("cluster elect --yes", 0, "Elected the longest running log")
	emptied.start("join", f.invite(""), "--replace", "3")
	f.awaitHealthy()
	f.write("new")
	f.run("consume orders", 0, "^paid\nnew\n")
}
