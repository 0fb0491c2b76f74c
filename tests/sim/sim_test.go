package sim

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/testenv"
	"oncelog/network"
	"oncelog/tests/workload"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run only this seed")
	nodesFlag = flag.Int("nodes", 0, "the number of nodes, instead of the seed's choice")
	traceFlag = flag.String("trace", "", "write the trace to this file")

	garbageFlag = flag.Uint64("garbage", 256, "the MiB that are allocated between two collections")
)

const (
	faultTime = 20 * time.Second // for which new faults begin
	maxWait   = 20 * time.Second // for anything that must happen in a cluster without faults
)

func TestSeeds(t *testing.T) {
	seeds := testenv.Size([]uint64{1}, []uint64{1, 2, 3, 4})
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, seed, (*sim).run) })
	}
}

// A sim is one run.
type sim struct {
	anyDiskWasFull atomic.Bool // also by a fault that no option names

	// Set before the first node starts.
	t         *testing.T
	seed      uint64
	size      int             // the nodes of the first start
	first     int             // the node ids begin above it
	on        map[string]bool // the options
	settings  []string
	maxLag    time.Duration // replica.lag.time.max.ms
	tempDir   string
	trace     *trace
	net       *fabric
	operator  *stack
	bucket    *simBucket // nil without the option
	keys      *keyring   // nil without "credentials"
	overrides []string   // of the settings of its nodes
	restored  *remains   // if not nil, what the first node starts with

	ctx            context.Context // ends the clients; canceled early by a violation
	cancel         context.CancelFunc
	machines       sync.WaitGroup
	unrepeated     []int        // the hosts whose requests the network does not duplicate
	healthy        bool         // every fault has ended
	returned       bool         // to the cut of a forced promotion
	over           atomic.Bool  // nodes stay down
	cycledLost     atomic.Bool  // see lossInCycled
	cloned         atomic.Bool  // a clone has been started
	getsDuplicates bool         // from the faults of another cluster on the same network
	recopies       atomic.Int64 // the compacted logs that the mirror has begun to copy again
	skipped        atomic.Bool  // the mirror has, because the source had deleted records
	noDeletions    atomic.Bool  // the admin deletes no records
	trap           atomic.Pointer[trap]
	groups         atomic.Pointer[workload.Groups]
	started        atomic.Pointer[[]*node]       // see addNode
	newest         atomic.Pointer[cluster.Image] // see watchImages
	resting        atomic.Int32                  // while positive, the operator changes nothing
	history        history
	raft           raftHistory
	raftDirs       atomic.Int32
	aged           atomic.Int64 // see now
}

func newSim(seed uint64, tempDir string, trace *trace) *sim {
	s := &sim{seed: seed, tempDir: tempDir, trace: trace, history: history{
		inits:        map[string]int{},
		acknowledged: map[topicPartition]int64{}, deleted: map[topicPartition]int64{},
		beforeMove: map[topicPartition]int64{}, targets: map[topicPartition][]int32{},
		inDoubt: map[topicPartition]bool{},
	}}
	s.started.Store(new([]*node))
	s.raft.entries = map[[2]uint64]time.Time{}
	return s
}

func simulate(t *testing.T, seed uint64, body func(*sim)) {
	var s *sim // made in the bubble, where the seed decides the order of its maps
	tempDir := t.TempDir()
	// With more processors, the nodes would tune the scheduler by sleeping in real time.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	if patched {
		debug.SetGCPercent(-1)
		cryptotest.SetGlobalRandom(t, seed)
		collectAfter(*garbageFlag << 20)
		seedRuntime(seed)
	}
	// If a goroutine is left, synctest.Test panics with its stack.
	defer func() {
		seedRuntime(0)
		s.finish(t)
	}()
	synctest.Test(t, func(t *testing.T) {
		s = newSim(seed, tempDir, new(trace))
		s.t = t
		s.trace.start = time.Now()
		s.ctx, s.cancel = context.WithCancel(context.Background())
		s.net = &fabric{
			ctx: s.ctx, rng: s.stream(1), stacks: map[int]*stack{},
			flooded: func(r route) { s.failf("a loop floods the network, last on %+v", r) },
		}
		s.operator = s.net.boot(operatorHost)
		body(s)
	})
}

func (s *sim) finish(t *testing.T) {
	if patched {
		fmt.Printf("seed %d trace %x\n", s.seed, s.trace.hash(s.net.packets))
		checkCollections(t)
	}
	if t.Failed() {
		t.Logf("options: %s", strings.Join(s.enabled(), ","))
		t.Logf("for the trace with the nodes' logs: tests/sim/run --trace %d", s.seed)
	}
	if *traceFlag != "" {
		f, err := os.Create(*traceFlag)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		w := bufio.NewWriter(f)
		defer w.Flush()
		s.trace.print(w, s.net.packets)
	}
}

// checkCollections fails if the collector has run at a moment that the patch did not choose.
func checkCollections(t *testing.T) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if m.NumGC > m.NumForcedGC {
		t.Error("the run has reached GOMEMLIMIT, so it does not replay")
	}
}

func (s *sim) run() {
	rng := s.stream(0)
	s.net.latency = pick(rng, 100*time.Microsecond, time.Millisecond, 4*time.Millisecond)
	s.configure(rng)
	// TCP never repeats a request. Only a shared epoch needs that.
	s.net.singleMarkers = s.on["shared-epoch"]
	// A replica that starts over does not recognize the retry of a deleted batch (durability.md).
	s.net.promptWrites = s.on["delete-records"] || s.on["drop-tier"]
	w := &workloads{sim: s}
	if s.on["mirror"] {
		w.runMirror()
		return
	}
	if s.on["credentials"] {
		s.foundCredentials()
	}
	m := &nemesis{sim: s, rng: s.stream(2)}
	switch {
	case !s.startNodes():
	case s.on["lost-majority"]:
		m.loseMajority()
	case s.on["rollback"]:
		m.rollBack()
	case s.on["topology"]:
		m.runTopology()
	case w.start():
		m.run(faultTime)
		s.trace.notef("the faults have ended")
		w.settle()
		s.healthy = true
	}
	s.cancel()
	w.running.Wait()
	if s.keys != nil && s.healthy && !s.t.Failed() {
		s.closeCluster()
	}
	s.shutDown()
	if !s.t.Failed() && s.healthy {
		w.checkLogs()
	}
}

// startNodes reports whether the cluster has formed.
func (s *sim) startNodes() bool {
	for range s.size {
		s.addNode()
	}
	return s.eventually("the cluster forms", s.checkHealthy)
}

// shutDown stops all nodes at once, or kills them if a fault may last. It waits for every process
// that has run.
func (s *sim) shutDown() {
	s.trace.notef("the run ends")
	stopped := make(chan struct{})
	go func() {
		s.stopNodes()
		s.net.late.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
		// A goroutine that only waits for a timer is not a leak.
		time.Sleep(time.Minute)
	case <-time.After(stopTimeout + maxWait):
		s.failf("a server does not stop")
	}
}

func (s *sim) stopNodes() {
	s.over.Store(true)
	for _, n := range *s.started.Load() {
		p := n.process.Load()
		how := ending{downtime: func() {}}
		if p.serving.Load() && s.healthy {
			p.terminate(how)
		} else {
			p.end(how)
		}
	}
	s.machines.Wait()
}

// observe sees each request that a node handles.
func (s *sim) observe(p *process, r *network.Request) {
	if t := s.trap.Load(); t != nil && t.key == kmsg.Key(r.Header.Key) {
		select {
		case t.fired <- p.node:
		default:
		}
	}
	s.history.observe(r.Body)
	if groups := s.groups.Load(); groups != nil {
		groups.Observe(r.Body)
	}
}

// failf reports the first violation and ends the run.
func (s *sim) failf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.trace.notef("VIOLATION: %s", text)
	if !s.t.Failed() {
		s.t.Errorf("seed %d at %.3f s: %s", s.seed, time.Since(s.trace.start).Seconds(), text)
	}
	s.cancel()
}

// eventually reports a violation unless check succeeds within maxWait.
func (s *sim) eventually(what string, check func() error) bool {
	err := s.await(check)
	if err != nil && s.ctx.Err() == nil {
		s.failf("not within %v: %s: %v", maxWait, what, err)
	}
	return err == nil
}

// await repeats check until it succeeds or maxWait has passed, and returns its last result.
func (s *sim) await(check func() error) error {
	for deadline := time.Now().Add(maxWait); s.ctx.Err() == nil; {
		err := check()
		if err == nil || sleep(s.ctx, 250*time.Millisecond) && passed(deadline) {
			return err
		}
	}
	return s.ctx.Err()
}

// stream returns one of the seed's independent random sequences.
func (s *sim) stream(n uint64) *rand.Rand { return rand.New(rand.NewPCG(s.seed, n)) }

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func oneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }

func upTo(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d) + 1))
}

// sleep reports whether d has passed before ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
