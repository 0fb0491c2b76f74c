package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/declare"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	// podInterval separates a running pod's questions to Kubernetes.
	podInterval = 5 * time.Second
	// tierCheckTime is how long a node may take to find out that it has another bucket.
	tierCheckTime = time.Minute
)

// A podSupervisor runs the broker as its child, so that it can answer Kubernetes' signal to stop.
// Package pod has the reasons.
type podSupervisor struct {
	*podNode
	process     *process
	flags       serveFlags
	node        pod.Node
	broker      localBroker
	applied     string // see pod.Keeper
	alone       string // see noteAlone
	httpAddress string // of the broker

	superUsers []string       // of the pod's file and variables
	limits     declare.Limits // the pod's own
	limitsFile string         // see noteLimits

	tiersDoubted  time.Time // owned by watch; see checkTiers
	adminPassword []byte    // owned by watch; see keepSecret
	// declared is the last declaration that was applied. It is owned by followDeclaration.
	declared pod.Declaration
	applying sync.Mutex // held while a declaration is applied, and while the broker stops

	urgent    context.Context       // ends with SIGINT, which stops the node at once
	unready   atomic.Pointer[error] // why the pod is not ready, apart from its replicas
	unapplied atomic.Pointer[error] // why pod 0 has not applied the declaration
	held      atomic.Pointer[error] // why the broker serves no clients
	rival     atomic.Pointer[error] // see watchRivals
	idles     atomic.Bool           // the node has been removed
	answered  atomic.Bool           // the present broker has passed a probe
}

// supervise returns the exit code of the pod's container.
func (pd *podNode) supervise(p *process, f serveFlags, probe string) int {
	n, err := pd.source.load(nil)
	if err != nil {
		return p.fail(1, err)
	}
	if err := checkVariables(pd.source.File, n.Config); err != nil {
		return p.fail(1, err)
	}
	s := &podSupervisor{podNode: pd, process: p, flags: f}
	s.broker.source = pd.source
	s.broker.alive = func(ctx context.Context) error { return s.probe(ctx, "/healthz") }
	s.httpAddress = dialable(n.Config.String("http.listener"))
	base := pd.source
	s.node = pod.Node{
		ID: pd.id, Cluster: &s.broker, Log: pd.log, Mark: besideData(n, "leaving"),
		Ready: func(ctx context.Context) error { return s.probe(ctx, "/readyz") },
		Observer: &pod.Observer{
			API: &pd.claims.api, Set: pd.claims.set, Name: p.getenv("POD_NAME"), UID: pd.uid,
			Service: serviceOf(pd.hosts, pd.names), Lookup: pd.lookup,
			Check:          func(settings string) error { return checkSettings(base, settings) },
			CheckRetention: func(settings string) error { return checkRetention(base, settings) },
			CheckEarlier:   func(settings string) error { return checkEarlier(base, settings) },
		},
	}
	s.alone = besideData(n, "alone")
	s.applied = besideData(n, "applied")
	if own, _, err := config.Load(pd.source.LoadOptions); err == nil { // The node has loaded it.
		s.superUsers = own.SuperUsers()
	}
	s.limitsFile = besideData(n, limitsSuffix)
	s.checkJoin = s.checkMembers
	s.unready.Store(new(errors.New("the pod is starting")))
	s.unapplied.Store(new(error(nil)))
	s.rival.Store(new(error(nil)))
	s.held.Store(new(error(nil)))
	l, err := net.Listen("tcp", probe)
	if err != nil {
		return p.fail(1, err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", probeHandler(s.checkAlive))
	mux.Handle("GET /readyz", probeHandler(s.checkReady))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: healthTimeout}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer server.Close()
	serving.Go(func() { _ = server.Serve(l) }) // It ends with Close.

	signal.Ignore(syscall.SIGHUP, applySignal)
	var stopUrgent context.CancelFunc
	s.urgent, stopUrgent = signal.NotifyContext(context.Background(), syscall.SIGINT)
	defer stopUrgent()
	ctx, stop := signal.NotifyContext(s.urgent, syscall.SIGTERM)
	defer stop()
	return p.exit(s.run(ctx))
}

// checkVariables refuses the variables that override what the chart relies on. With another
// directory, a single pod would form a new cluster.
func checkVariables(file string, cfg *config.Broker) error {
	for _, key := range []string{"log.dirs", "metadata.log.dir"} {
		origin := cfg.Origin(key)
		if origin != "" && !strings.HasPrefix(origin, file) {
			return fmt.Errorf("%s sets the pod's %s, which only the chart may: remove it",
				origin, key)
		}
	}
	return nil
}

// run returns when the container has to end. ctx ends with the signal.
func (s *podSupervisor) run(ctx context.Context) error {
	err := s.provide(ctx)
	for err == nil {
		err = s.prepareOrIdle(ctx)
		if err != nil {
			break
		}
		err = s.runBroker(ctx)
		if ctx.Err() != nil {
			return err
		}
		if err == nil && !s.isRemoved() {
			return nil
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (s *podSupervisor) isRemoved() bool {
	n, err := s.source.load(nil)
	return err == nil && n.CheckRemoved() != nil
}

// prepareOrIdle returns nil once the directory is a member's.
func (s *podSupervisor) prepareOrIdle(ctx context.Context) error {
	s.rejoins = s.node.IsMarked()
	s.idling = s.idle
	wasRemoved := s.isRemoved()
	var err error
	s.limits, err = s.ownLimits()
	if err == nil {
		err = s.prepare(ctx)
	}
	if err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if wasRemoved {
		_ = os.Remove(s.node.Mark) // Stay removes it too.
	}
	n, err := s.source.load(nil)
	if err != nil {
		return err
	}
	if err := s.checkNotOutgrown(ctx, n); err != nil {
		return err
	}
	others, err := s.awaitOneCluster(ctx, n)
	if err != nil {
		return err
	}
	if err := s.awaitLimits(ctx, n, others); err != nil {
		return err
	}
	return n.FollowOptions(s.joinOptions())
}

// runBroker returns when the broker has ended for good. Kubernetes restarts no container of a pod
// that is being deleted, so this does that for a node which has not been removed yet.
func (s *podSupervisor) runBroker(ctx context.Context) error {
	for {
		err := s.runChild(ctx)
		release := s.node.Observer.Last()
		if ctx.Err() == nil || err == nil || release.Replicas == 0 || !release.IsSurplus(s.id) ||
			time.Until(release.Deadline) < time.Hour || s.urgent.Err() != nil {
			return err
		}
		s.log.Error("the broker has failed before its removal, and starts again", "error", err)
		sleep.For(context.Background(), podInterval)
		_ = s.node.Observer.Refresh(context.Background()) // The last answer stays.
	}
}

func (s *podSupervisor) runChild(signaled context.Context) error {
	child, err := s.command(append([]string{"serve"}, s.flags.args()...))
	if err != nil {
		return err
	}
	holds, err := startHeld(child)
	if err != nil {
		return err
	}
	defer holds.close()
	starting := errors.New("the node is starting")
	s.unready.Store(&starting)
	s.held.Store(&starting)
	running, ended := context.WithCancel(context.Background())
	var helpers sync.WaitGroup
	helpers.Go(func() { s.watch(running) })
	helpers.Go(func() { s.endHolds(running, holds) })
	yields := false
	helpers.Go(func() {
		yields = s.watchRivals(running)
		if yields {
			_ = child.Process.Signal(syscall.SIGTERM) // It may have ended.
		}
	})
	if s.id == 0 {
		s.unapplied.Store(new(errUnapplied))
		helpers.Go(func() { s.followDeclaration(running) })
	}
	helpers.Go(func() {
		select {
		case <-signaled.Done():
			waiting, cancel := context.WithCancel(running)
			defer context.AfterFunc(s.urgent, cancel)()
			defer cancel()
			locked := s.awaitStop(waiting)
			_ = child.Process.Signal(syscall.SIGTERM) // It may have ended.
			<-running.Done()
			if locked {
				s.applying.Unlock()
			}
		case <-running.Done():
		}
	})
	err = child.Wait()
	ended()
	helpers.Wait()
	s.broker.close()
	s.answered.Store(false)
	if yields {
		return errRival
	}
	if err != nil {
		return fmt.Errorf("the broker has ended: %w", err)
	}
	return nil
}

// awaitStop blocks until the cluster can spare the node, and no declaration is being applied. It
// reports whether it has locked applying. An interrupted declaration would leave out its users.
func (s *podSupervisor) awaitStop(ctx context.Context) (locked bool) {
	var since time.Time
	s.node.AwaitStop(ctx, func() bool {
		locked = s.applying.TryLock()
		since = cmp.Or(since, time.Now())
		return locked || time.Since(since) > outcomeTime
	})
	return locked
}

// command returns a command of this program with the node's variables.
func (pd *podNode) command(args []string) (*exec.Cmd, error) {
	exe, err := os.Executable()
	cmd := exec.Command(exe, args...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = pd.source.Env
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd, err
}

// runUntil runs a command, and tells it to stop when ctx is done.
func runUntil(ctx context.Context, cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	return cmd.Wait()
}

// watch follows the release while the broker runs.
func (s *podSupervisor) watch(ctx context.Context) {
	logged := map[string]string{}
	warn := func(message string, err error) {
		text := fmt.Sprint(err)
		if err != nil && ctx.Err() == nil && logged[message] != text {
			s.log.Warn(message, "error", err)
		}
		logged[message] = text
	}
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, 3*podInterval)
		failure := s.node.Observer.Refresh(limited)
		warn("cannot ask Kubernetes about this pod", failure)
		release := s.node.Observer.Last()
		nodes, err := survey.Nodes(limited, &s.broker)
		interval := podRetry
		if err == nil {
			s.tiersDoubted = cmp.Or(s.tiersDoubted, time.Now())
			interval = podInterval
			err = cmp.Or(pod.CheckPods(release, nodes), s.checkCertificate(), s.checkTiers(limited))
			warn("this pod is not ready", err)
			warn("cannot undo the removal of this node", s.node.Stay(limited))
			if len(nodes) <= 2 && s.id == 0 {
				warn("cannot record the replicas", noteAlone(s.alone, release.Replicas))
			}
			warn("cannot record the retention",
				noteLimits(s.limitsFile, limitsRecord{Pod: s.uid, Limits: s.limits}))
			warn("the secret is not up to date", s.keepSecret(limited))
			warn("clients outside Kubernetes cannot reach this pod", s.checkExternal(limited))
		}
		cancel()
		if !release.Known && release.Orphaned {
			err = errors.New("the pod has no StatefulSet; create it again")
		} else if !release.Known { // The pod could not tell a scale-down from a restart.
			err = fmt.Errorf("%w; check the pod's role and network policy", failure)
		}
		s.unready.Store(&err)
		sleep.For(ctx, interval)
	}
}

// checkCertificate stops an update at the first pod if clients would reject the user's certificate.
func (s *podSupervisor) checkCertificate() error {
	if s.certDir == "" {
		return nil
	}
	n, err := s.source.load(nil)
	if err != nil || n.Policy == nil || n.Policy.Cert == "" {
		return err
	}
	return n.EnsureCertificate() // It only checks such a certificate.
}

// checkTiers stops an update at the first pod if that cannot read the tiered records. It ends some
// time after the start, so that a later fault of the bucket makes no pod unready.
func (s *podSupervisor) checkTiers(ctx context.Context) error {
	if time.Since(s.tiersDoubted) > tierCheckTime {
		return nil
	}
	b, err := survey.DescribeBucket(ctx, &s.broker)
	isOther := slices.ContainsFunc(b.Problems,
		func(p report.BucketProblem) bool { return p.Node == s.id && p.OtherBucket })
	if err != nil || b.TieredTopics == 0 || b.URL != "" && !isOther {
		return nil
	}
	s.tiersDoubted = time.Now()
	return errors.New("topics have records in another bucket than bucket.url: correct it, or " +
		"roll the release back")
}

func probeHandler(check func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := check(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}

// checkAlive fails only if the broker has answered before. A restart would not help a pod that
// waits for the others, however long that takes.
func (s *podSupervisor) checkAlive(ctx context.Context) error {
	err := s.probe(ctx, "/healthz")
	if err == nil {
		s.answered.Store(true)
	} else if !s.answered.Load() {
		return nil
	}
	return err
}

func (s *podSupervisor) checkReady(ctx context.Context) error {
	if s.idles.Load() { // An idle pod must not use up the disruption budget without a reason.
		return *s.unapplied.Load()
	}
	err := cmp.Or(*s.unready.Load(), *s.unapplied.Load(), *s.held.Load(), *s.rival.Load())
	if err != nil {
		return err
	}
	return s.probe(ctx, "/readyz?synced")
}

func (s *podSupervisor) probe(ctx context.Context, path string) error {
	_, err := probeHTTP("https://"+s.httpAddress+path, localClient())(ctx)
	return err
}
