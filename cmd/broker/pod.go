package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

const (
	podRetry = 500 * time.Millisecond // separates a pod's attempts to find its cluster
	maxPods  = 100

	rekeyTimeout = 10 * time.Second
)

func podCommand() command {
	return command{
		name:    "pod",
		usage:   "--hosts PATTERN --dir DIR [flags] [FILE]",
		summary: "run the broker as a pod of the Helm chart",
		details: `The node's id is the number at the end of the variable POD_NAME. An empty pod
joins the others with join.secret, in the place of an earlier disk if there was
one. Pod 0 forms a secured cluster only if all pods answer and all are empty,
and if its bucket has no backups.

If POD_CLAIM_TEMPLATE names the StatefulSet's volume claim template, pod 0 asks
Kubernetes for the replicas and the claims in POD_NAMESPACE, and a pod must
answer for each. Otherwise it asks the pods that the file replicas counts, and
every address of the domain of --hosts if that is also a --name.

A pod that was removed idles. A later pod with another POD_UID moves the old
data directory aside, and joins anew.

With --probe, the command stays beside the broker, and needs Kubernetes. After
SIGTERM, the node then serves until its cluster can spare it and the next pod's
settings are valid. If the StatefulSet no longer counts the pod, the node is
removed first. SIGINT stops it at once. --secret and --external need --probe.

DIR has the files replicas, ca.key, ca.crt and admin-password. To ask
Kubernetes, it also needs kubernetes.crt and kubernetes.token. With --probe, it
has join-secret, and --secret supplies what is missing.`,
		setup: setupPod,
	}
}

// A podNode prepares the data directory of one node of a StatefulSet.
type podNode struct {
	source     source
	log        *slog.Logger
	id         int32
	uid        string
	hosts, dir string
	names      []string
	claims     *claims // nil if it cannot ask Kubernetes
	lookup     func(ctx context.Context, host string) ([]string, error)
	hasFounded bool // this process has formed an empty cluster

	secret, certDir         string
	external, externalHost  string
	advertised              string // the external address at the start
	restores, acceptsExpiry bool
	acceptsLogins           bool
	givenAdmin              string // the password of existingSecret, for a restore
	restoreArgs             []string
	despite                 string // see checkLatest

	// Set by a supervisor.
	// rejoins means that a scale-down that has been undone is the only reason for a removal.
	rejoins bool
	idling  func(context.Context) // may be nil
	// checkJoin says why an empty pod must wait. It may be nil.
	checkJoin func(context.Context, roll) error
}

func setupPod(p *process, fs *flag.FlagSet) func([]string) int {
	var f serveFlags
	pd := podNode{lookup: net.DefaultResolver.LookupHost}
	f.define(p, fs)
	fs.StringVar(&pd.hosts, "hosts", "", "the `PATTERN` of the pods' names, with {} for the number")
	listFlag(fs, &pd.names, "name",
		"another `NAME` for its certificate, such as that of the service")
	fs.StringVar(&pd.dir, "dir", "", "the `DIR` with what all pods share")
	probe := fs.String("probe", "", "supervise the broker, and serve the probes at `HOST:PORT`")
	fs.StringVar(&pd.secret, "secret", "", "fill the secret `NAME` with passwords and ca.crt")
	fs.StringVar(&pd.certDir, "cert-dir", "", "use tls.crt, tls.key and ca.crt in `DIR`")
	fs.StringVar(&pd.external, "external", "",
		"advertise the service of this `PATTERN` for the listener "+externalListener)
	fs.StringVar(&pd.externalHost, "external-host", "",
		"with --external: advertise the host of this `PATTERN`")
	fs.BoolVar(&pd.restores, "restore", false, "form a new cluster from a backup")
	listFlag(fs, &pd.restoreArgs, "restore-arg", "an `ARGUMENT` for the command restore")
	fs.StringVar(&pd.despite, "despite", "",
		"form a cluster although these histories, `NAME`,..., may have later records")
	endConsents := pd.defineConsents(fs)
	return func(args []string) int {
		name := p.getenv("POD_NAME")
		number := name[strings.LastIndex(name, "-")+1:]
		log, err := p.openLog(f.logLevel, f.logFormat)
		err = errors.Join(err, f.takeFile(args))
		if err != nil {
			return p.usageError("%v", err)
		}
		pd.id, err = nodeArgument([]string{number})
		if err != nil {
			return p.usageError("POD_NAME must end in the number of the pod")
		}
		if !strings.Contains(pd.hosts, "{}") || pd.dir == "" {
			return p.usageError("expected --hosts with {}, and --dir")
		}
		pd.claims, err = claimsOf(p.getenv, pd.dir)
		if err != nil {
			return p.usageError("%v", err)
		}
		pd.source = p.source(f.configFlags)
		pd.log = log.Logger
		pd.uid = p.getenv("POD_UID")
		endConsents(time.Now())
		switch {
		case *probe != "" && pd.claims == nil:
			return p.usageError("--probe needs the variable POD_CLAIM_TEMPLATE")
		case *probe != "":
			return pd.supervise(p, f, *probe)
		case pd.secret+pd.external != "":
			return p.usageError("--secret and --external need --probe")
		}
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		err = pd.prepare(ctx)
		if interrupted := ctx.Err() != nil; interrupted {
			return 0
		}
		stop()
		if err == nil {
			err = p.execServe(f)
		}
		return p.fail(1, err)
	}
}

func (pd *podNode) host(id int32) string {
	return strings.ReplaceAll(pd.hosts, "{}", strconv.Itoa(int(id)))
}

// prepare returns nil once the directory is a member's.
func (pd *podNode) prepare(ctx context.Context) error {
	n, err := pd.source.load(nil)
	if err != nil {
		return err
	}
	home := n.Config.MetadataHome()
	secret := n.Config.String("join.secret")
	if len(secret) < setup.MinSecretLen || len(n.Config.ControllerListeners()) == 0 {
		return fmt.Errorf("a pod needs a controller listener, and a join.secret of %d characters",
			setup.MinSecretLen)
	}
	if m := n.Member; m != nil && m.NodeID != pd.id {
		return fmt.Errorf("this volume belongs to node %d: bind it to the claim of that pod",
			m.NodeID)
	}
	if m := n.Member; m != nil && m.Host != pd.host(pd.id) {
		// The node would send its clients to that host, where they can log in too.
		return fmt.Errorf("this volume belongs to the pod %s: give the chart that pod's name, "+
			"namespace and clusterDomain, or let an empty volume start from a backup", m.Host)
	}
	mark := besideData(n, "pod") // the last pod that has started the node
	last, _ := os.ReadFile(mark)
	if n.CheckRemoved() != nil && string(last) == pd.uid+markEnd && !pd.rejoins {
		pd.log.Info("idling, because this node has been removed; to let it join anew, delete " +
			"the pod")
		if pd.idling != nil {
			pd.idling(ctx)
		}
		<-ctx.Done()
		return nil
	}
	if n.CheckRemoved() != nil {
		aside := besideData(n, "removed")
		pd.log.Info("this node was removed, and joins anew", "oldData", aside)
		if err := errors.Join(os.RemoveAll(aside), os.Rename(home, aside)); err != nil {
			return err
		}
		return pd.prepare(ctx)
	}
	if err := dropStaleLimits(besideData(n, limitsSuffix), string(last)); err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(vfs.OS, mark, []byte(pd.uid+markEnd)); err != nil {
		return err
	}
	joined, err := n.Joined(nil)
	if joined {
		pd.rekey(ctx, n, secret)
	}
	if joined || err != nil {
		return err
	}
	if err := noteLimits(besideData(n, limitsSuffix), limitsRecord{Pod: pd.uid}); err != nil {
		return err
	}
	for last := ""; ctx.Err() == nil; {
		waiting, err := pd.attempt(ctx, n, secret)
		if waiting == nil || err != nil {
			return err
		}
		if waiting.Error() != last {
			last = waiting.Error()
			pd.log.Info("waiting for the cluster", "why", last)
		}
	}
	return ctx.Err()
}

// rekey replaces a key that the cluster refuses, as that of a volume from an earlier time. If it
// cannot, the node starts with what it has, because the refusing pod may be the one that is behind.
func (pd *podNode) rekey(ctx context.Context, n *setup.Node, secret string) {
	ctx, cancel := context.WithTimeout(ctx, rekeyTimeout)
	defer cancel()
	replicas, _ := pd.replicas() // Without that file, there is nobody to ask.
	port := strconv.Itoa(int(n.Config.ControllerListeners()[0].Port))
	o := setup.JoinOptions{Secret: secret}
	for _, p := range pd.peers(firstPods(replicas), port) {
		o.Addresses = append(o.Addresses, p.address)
	}
	replaced, err := n.Rekey(ctx, o)
	if err != nil {
		pd.log.Warn("cannot replace this node's key", "error", err)
	} else if replaced {
		pd.log.Info("this node has a new key, and keeps its data")
	}
}

func (pd *podNode) replicas() (int, error) {
	text, err := config.ReadText(filepath.Join(pd.dir, "replicas"))
	replicas, _ := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || replicas < 1 || replicas > maxPods {
		return 0, errors.Join(err, fmt.Errorf("%s/replicas must hold 1 to %d", pd.dir, maxPods))
	}
	return replicas, nil
}

// attempt asks the other pods, and joins or founds if it can. Otherwise it returns why it waits.
func (pd *podNode) attempt(ctx context.Context, n *setup.Node, secret string) (waiting, err error) {
	replicas, err := pd.replicas()
	if err != nil {
		return nil, err
	}
	controller := n.Config.ControllerListeners()[0]
	l, err := net.Listen("tcp", controller.Address())
	if err != nil {
		return nil, err
	}
	stop := answerEmpty(l, pd.id, secret)
	defer stop()
	r := pd.findPeers(ctx, replicas, strconv.Itoa(int(controller.Port)))
	r.ask(ctx, secret)
	members, waiting := r.decide(pd.id)
	if members != nil && pd.checkJoin != nil {
		waiting = pd.checkJoin(ctx, r)
	}
	switch {
	case members != nil && waiting == nil:
		stop() // the cluster calls back on this port
		o := pd.joinOptions()
		o.Addresses = members
		o.Secret = secret
		o.Replace = true
		o.OwnSettings = true
		_, waiting = n.Join(ctx, o)
		if waiting == nil {
			pd.log.Info("joined the cluster", "node", pd.id)
			return nil, nil
		}
		if errors.Is(waiting, io.EOF) {
			waiting = errors.New(`a member ends the join without an answer, as it does without a ` +
				`majority of the voters: start those, or see "oncelog cluster recover"`)
		}
	case waiting == nil:
		waiting = pd.checkBucketUnused(ctx, n)
		if waiting != nil {
			sleep.For(ctx, bucketRetry)
			break
		}
		return nil, pd.found(ctx, n)
	}
	sleep.For(ctx, podRetry)
	return waiting, nil
}

// findPeers returns whom to ask. Only founding needs all of them, so a pod also joins while
// Kubernetes does not answer. The number of replicas is the chart's, and may be outdated.
func (pd *podNode) findPeers(ctx context.Context, replicas int, port string) (r roll) {
	if pd.id == 0 && pd.claims != nil {
		ids, err := pd.claims.pods(ctx)
		if err == nil {
			return roll{peers: pd.peers(ids, port), claims: pd.claims}
		}
		r.incomplete = fmt.Errorf("%w; check the pod's role and network policy", err)
	}
	r.peers = pd.peers(firstPods(replicas), port)
	service := serviceOf(pd.hosts, pd.names)
	if service == "" {
		return r
	}
	// The service also lists this pod, so a name that does not exist is an outdated answer.
	hosts, err := pd.lookup(ctx, service)
	r.incomplete = cmp.Or(r.incomplete, err)
	slices.Sort(hosts)
	for _, host := range hosts {
		r.peers = append(r.peers, peer{id: anyPod, address: net.JoinHostPort(host, port)})
	}
	return r
}

// peers returns the pods with the given numbers, except this pod.
func (pd *podNode) peers(ids []int32, port string) (peers []peer) {
	for _, id := range ids {
		if id != pd.id {
			peers = append(peers, peer{id: id, address: net.JoinHostPort(pd.host(id), port)})
		}
	}
	return peers
}

func firstPods(n int) (ids []int32) {
	for id := range int32(n) {
		ids = append(ids, id)
	}
	return ids
}

func (pd *podNode) joinOptions() setup.JoinOptions {
	o := setup.JoinOptions{NodeID: pd.id, Host: pd.host(pd.id), Names: pd.names}
	if pd.certDir == "" {
		return o
	}
	o.Cert = filepath.Join(pd.certDir, "tls.crt")
	o.Key = filepath.Join(pd.certDir, "tls.key")
	if info, err := os.Stat(filepath.Join(pd.certDir, "ca.crt")); err == nil && info.Size() > 0 {
		o.CA = filepath.Join(pd.certDir, "ca.crt")
	}
	return o
}

// besideData returns the name of a file on the pod's volume that is no part of the node.
func besideData(n *setup.Node, suffix string) string {
	return filepath.Clean(n.Config.MetadataHome()) + "." + suffix
}
