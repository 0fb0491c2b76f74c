package host

import (
	"context"
	"io/fs"
	"math"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"oncelog/config"
	"oncelog/internal/cgroup"
	"oncelog/internal/vfs"
	"oncelog/protocol/report"
)

// resolveTimeout limits the lookup of an advertised name.
const resolveTimeout = 2 * time.Second

// A Prober describes the host of one node. It is safe for concurrent use.
type Prober struct {
	FS vfs.FS // holds the node's directories

	mu   sync.Mutex // guards the fields below
	last *probeRun
}

// Describe returns the facts from the settings and the machine. It leaves out the node's identity,
// its links and connections, and the end of the report.
func (p *Prober) Describe(
	ctx context.Context, cfg *config.Broker, listeners []report.HostListener,
) report.Host {
	h := report.Host{
		Node: int32(cfg.Int("node.id")), Began: time.Now(), Listeners: listeners,
		MaxFiles: int64(vfs.OpenFilesMax()), CPUs: runtime.NumCPU(),
	}
	h.Name, _ = os.Hostname()
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	var lookups sync.WaitGroup
	for i, l := range listeners {
		listeners[i].Internal = cfg.Clustered() && len(listeners) > 1 &&
			l.Name == cfg.InterBrokerListener()
		lookups.Go(func() {
			_, err := net.DefaultResolver.LookupHost(ctx, l.Host)
			listeners[i].Resolves = err == nil
		})
	}
	root := os.DirFS("/")
	readProcess(root, &h)
	h.Synchronized = synchronized(root)
	h.Dirs = p.probe(cfg)
	lookups.Wait()
	return h
}

// Listeners returns the listeners of a node that is not running.
func Listeners(cfg *config.Broker) (all []report.HostListener) {
	for _, l := range cfg.Listeners() {
		entry := report.HostListener{Name: l.Name, Protocol: l.Protocol, Bound: l.Host}
		entry.Neighbors = cfg.AdvertisesToNeighbors(l.Name)
		for _, a := range cfg.AdvertisedListeners() {
			if a.Name == l.Name && cfg.IsSet("advertised.listeners") {
				entry.Host = a.Host
				entry.Port = a.Port
			}
		}
		all = append(all, entry)
	}
	return all
}

// readProcess adds the facts from Linux's /proc and /sys.
func readProcess(root fs.FS, h *report.Host) {
	exists := func(name string) bool {
		_, err := fs.Stat(root, name)
		return err == nil
	}
	h.Container = exists(".dockerenv") || exists("run/.containerenv") ||
		exists("var/run/secrets/kubernetes.io")
	files, _ := fs.ReadDir(root, "proc/self/fd")
	h.OpenFiles = int64(len(files))

	machine := cgroup.Read(root, "/proc/meminfo")
	process := cgroup.Read(root, "/proc/self/status")
	h.MemoryBytes = field(machine, "MemTotal:") << 10
	h.AvailableBytes = field(machine, "MemAvailable:") << 10
	h.ResidentBytes = field(process, "RssAnon:") << 10
	h.SwappedBytes = field(process, "VmSwap:") << 10
	if limit := cgroup.MemoryLimit(root); limit < math.MaxInt64/2 { // version 1 has no "max"
		h.LimitBytes = limit
	}
	for _, dir := range cgroup.Dirs(root, "cpu") {
		read := func(name string) string { return cgroup.Read(root, dir+"/"+name) }
		// Each version has either the first file or the other two.
		quota := 0.0
		period := 0.0
		if f := strings.Fields(
			read("cpu.max") + read("cpu.cfs_quota_us") + read("cpu.cfs_period_us")); len(f) == 2 {
			quota, _ = strconv.ParseFloat(f[0], 64)
			period, _ = strconv.ParseFloat(f[1], 64)
		}
		if quota > 0 && period > 0 && (h.CPUQuota == 0 || quota/period < h.CPUQuota) {
			stat := read("cpu.stat")
			h.CPUQuota = quota / period
			h.Periods = field(stat, "nr_periods")
			h.Throttled = field(stat, "nr_throttled")
		}
	}
}

// field returns the number after the word that begins a line, or 0.
func field(text, name string) int64 {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			return n
		}
	}
	return 0
}
