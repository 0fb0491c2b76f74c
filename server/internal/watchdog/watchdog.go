package watchdog

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/diskwatch"
	"oncelog/internal/vfs"
	"oncelog/peer"
	"oncelog/server/internal/handler"
)

// handOverTime is how long a suspect node may take to apply the loss of its leaderships.
const handOverTime = 250 * time.Millisecond

// A Watchdog is safe for concurrent use, but only one goroutine may call Examine.
type Watchdog struct {
	// FS reports the operations in the log directories to the watchdog.
	FS vfs.FS
	// Flushes receives the durations of the syncs that acknowledgements wait for.
	Flushes diskwatch.Flushes

	node    *handler.Node
	dialer  *peer.Dialer
	timeout time.Duration
	disks   []*diskwatch.Disk
	probes  atomic.Pointer[[]*probe] // immutable

	serving atomic.Bool // between Start and Stop
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// New returns a watchdog that does not dial until Start.
func New(n *handler.Node, fsys vfs.FS, dialer *peer.Dialer) *Watchdog {
	cfg := n.Config()
	w := &Watchdog{node: n, dialer: dialer, timeout: cluster.SuspicionTimeout(cfg)}
	w.FS, w.disks = diskwatch.Watch(fsys, cfg.LogDirs())
	w.probes.Store(new([]*probe))
	return w
}

// Start begins to probe the other brokers. applied returns the index of the image that is in
// effect, and disconnect closes the connections of clients.
func (w *Watchdog) Start(applied func() int64, disconnect func()) {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(context.Background())
	if w.timeout == 0 {
		return
	}
	w.serving.Store(true)
	w.running.Go(func() { w.followBrokers(ctx) })
	w.running.Go(func() { w.withdraw(ctx, applied, disconnect) })
}

// Stop undoes Start.
func (w *Watchdog) Stop() {
	w.serving.Store(false)
	w.cancel()
	w.running.Wait()
}

// Examine implements quorum.Options.Examine.
func (w *Watchdog) Examine(elapsed time.Duration) quorum.Findings {
	f := quorum.Findings{Serving: w.serving.Load()}
	f.FlushLow, f.FlushHigh = w.Flushes.Sample(elapsed)
	for _, d := range w.disks {
		if fault := d.Sample(elapsed, w.timeout); fault != "" {
			f.Fault = fault
		}
	}
	probes := *w.probes.Load()
	for _, p := range probes {
		p.silence += elapsed
		if p.answered.Swap(false) || !f.Serving {
			p.silence = 0
		}
		if p.silence >= 2*w.timeout {
			f.Unreachable = append(f.Unreachable, p.node)
		} else if f.Serving && p.isSlow(probes) {
			f.Slow = append(f.Slow, p.node)
		}
	}
	return f
}

// withdraw ends the requests that wait at this node for partitions that others now lead. They
// would otherwise last for their timeouts, or for as long as the disk hangs.
func (w *Watchdog) withdraw(ctx context.Context, applied func() int64, disconnect func()) {
	n := w.node
	member := w.node.Metadata.Load().Member()
	var due <-chan time.Time
	for wasSuspect := false; ; {
		changed := member.Changed()
		suspect := member.IsSuspect(n.NodeID)
		if suspect && !wasSuspect {
			due = time.After(handOverTime)
		}
		wasSuspect = suspect
		select {
		case <-changed:
		case <-due:
			suspects := member.Suspects()
			i := slices.IndexFunc(suspects,
				func(s quorum.Suspect) bool { return s.Node == n.NodeID })
			if i < 0 {
				continue
			}
			if applied() < n.Image().Index || n.Outdated() {
				disconnect() // first, because the log output may be on the same disk
			}
			n.Log.Warn("this node is suspect", slog.String("evidence", suspects[i].Evidence))
		case <-ctx.Done():
			return
		}
	}
}
