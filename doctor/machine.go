package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

const (
	// A disk with this much free space passes the check, whatever its size.
	ampleBytes = 100 << 30

	slowSync  = 50 * time.Millisecond
	stuckSync = time.Second
	someSkew  = time.Second
	grossSkew = 5 * time.Minute

	// filesPerPartition is the open file limit needed per busy partition. Older segments add
	// nothing, because logs close their files to stay within half of the limit.
	filesPerPartition = 12

	minCacheBytes = 128 << 20
	maxSwapBytes  = 16 << 20
)

// below reports whether part is less than percent of whole. A whole of 0 or less is unknown.
func below(part, whole, percent int64) bool {
	return whole > 0 && float64(part) < float64(whole)*float64(percent)/100
}

func judgeDisk(v reporter, d report.HostDir) {
	const freeSpace = "Grow the volume, lower retention, or set log.disk.budget."
	const moveData = "Mount a local volume there, or point log.dirs at one."
	space := fmt.Sprintf("%s has %s of %s free", d.Path, prose.Bytes(d.FreeBytes),
		prose.Bytes(d.TotalBytes))
	inodes := fmt.Sprintf("%s has %d of %d inodes free.", d.Path, d.FreeInodes, d.Inodes)
	const freeInodes = "Delete unused topics, or raise segment.bytes and segment.ms."
	before := len(v.result.Findings)
	switch {
	case d.FreeBytes >= ampleBytes:
	case below(d.FreeBytes, d.TotalBytes, 2):
		v.add(Failure, space+".", freeSpace)
	case below(d.FreeBytes, d.TotalBytes, 10):
		v.add(Warning, space+".", freeSpace)
	}
	switch {
	case below(d.FreeInodes, d.Inodes, 1):
		v.add(Failure, inodes, freeInodes)
	case below(d.FreeInodes, d.Inodes, 10):
		v.add(Warning, inodes, freeInodes)
	}
	on := d.Path + " is on " + d.FileSystem
	switch d.FileSystem {
	case "tmpfs", "ramfs":
		v.add(Warning, on+", which is memory: a reboot loses all data.", moveData)
	case "overlay":
		v.add(Warning, on+", the container's own layer: removing the container loses all data.",
			moveData)
	case "nfs", "smbfs", "9p", "fuse", "macfuse":
		v.add(Warning, on+", where fsync, locks and renames may be slow or unreliable.", moveData)
	case "":
	default:
		space += ", on " + d.FileSystem
	}
	if d.Error != "" {
		v.add(Failure, d.Path+" cannot be written: "+d.Error+".",
			"Check its owner, its free space, the mount and the kernel's log.")
	}
	if len(v.result.Findings) == before {
		v.ok(space + ".")
	}
}

func judgeBudget(v reporter, usage report.DiskUsage) {
	for _, d := range usage.Disks {
		dirs := strings.Join(d.Dirs, ", ")
		evidence := fmt.Sprintf("The logs in %s use %s of the %s that the budget allows",
			dirs, prose.Bytes(d.UsedBytes), prose.Bytes(d.LimitBytes))
		fix := cmp.Or(d.Advice, "Run oncelog disk.")
		switch d.Stage {
		case report.StageOff:
			v.ok("log.disk.budget is not set, so only retention limits " + dirs + ".")
		case report.StageSlowing:
			v.add(Warning, evidence+", and producers are slowed.", fix)
		case report.StageRefusing:
			v.add(Failure, evidence+", and producers are refused.", fix)
		default:
			if d.Flaw != "" {
				v.add(Warning, evidence+", but it cannot make room.", d.Flaw)
			} else {
				v.ok(evidence + ".")
			}
		}
	}
}

func judgeSyncs(v reporter, d report.HostDir) {
	n := len(d.SyncMicros)
	if n == 0 {
		return
	}
	median := time.Duration(d.SyncMicros[(n-1)/2]) * time.Microsecond
	evidence := fmt.Sprintf("An fsync in %s takes %.1f ms; the slowest of %d took %.1f ms.",
		d.Path, median.Seconds()*1000, n, float64(d.SyncMicros[n-1])/1000)
	const fix = "Look for other load on that disk, or a volume whose IOPS are used up. " +
		"Metadata changes and topics with flush.messages wait for every fsync."
	switch {
	case median >= stuckSync:
		v.add(Failure, evidence, fix)
	case median >= slowSync:
		v.add(Warning, evidence, fix)
	default:
		v.ok(evidence)
	}
}

func judgeClock(v reporter, n Node, stopped bool) {
	const fix = "Run an NTP client, such as chrony, on the nodes and the clients. Retention, " +
		"timestamps, tokens and certificates depend on the clock."
	direction := "ahead of"
	if n.Skew < 0 {
		direction = "behind"
	}
	skewed := fmt.Sprintf("Its clock is %v %s the one here.",
		n.Skew.Abs().Round(100*time.Millisecond), direction)
	switch certain := n.Skew.Abs() - n.SkewError; {
	case certain >= grossSkew:
		v.add(Failure, skewed, fix)
	case certain >= someSkew:
		v.add(Warning, skewed, fix)
	case n.Synchronized != nil && !*n.Synchronized:
		v.add(Warning, "The kernel reports that its clock is not synchronized.", fix)
	case !stopped:
		v.ok(fmt.Sprintf("Its clock is within %d ms of the one here.",
			(n.Skew.Abs()+n.SkewError).Milliseconds()+1))
	case n.Synchronized != nil:
		v.ok("Its clock is synchronized.")
	}
}

func judgeFiles(v reporter, n Node) {
	var partitions int64
	for _, d := range n.Dirs {
		partitions += d.Partitions
	}
	evidence := fmt.Sprintf("It may open %d files, for %s and %s", n.MaxFiles,
		prose.Count(partitions, "partition"), prose.Count(n.Connections, "connection"))
	if n.OpenFiles > 0 {
		evidence += fmt.Sprintf("; %d are open", n.OpenFiles)
	}
	// The logs may take one half, so the connections must fit into the other with room to spare.
	needed := max(filesPerPartition*partitions, 3*n.Connections, n.OpenFiles*5/4, 1024)
	fix := fmt.Sprintf("Raise the hard limit to at least %d: LimitNOFILE in systemd, "+
		"--ulimit nofile in Docker, or ulimit -Hn.", 2*needed)
	switch {
	case below(n.MaxFiles-n.OpenFiles, n.MaxFiles, 5):
		v.add(Failure, evidence+".", fix)
	case n.MaxFiles < needed:
		v.add(Warning, evidence+".", fix)
	default:
		v.ok(evidence + ".")
	}
}

func judgeCPU(v reporter, n Node) {
	if n.CPUQuota == 0 {
		v.ok(fmt.Sprintf("It has %s and no quota.", prose.Count(n.CPUs, "CPU")))
		return
	}
	evidence := fmt.Sprintf("Its quota of %.3g CPUs ran out in %d of %s.", n.CPUQuota,
		n.Throttled, prose.Count(n.Periods, "period"))
	if n.Periods < 100 || below(n.Throttled, n.Periods, 10) { // ignore throttling at startup
		v.ok(evidence)
		return
	}
	v.add(Warning, evidence+" Each time, all requests pause until the period ends.",
		"Raise or remove the CPU limit of the container or service.")
}

func judgeMemory(v reporter, n Node) {
	if n.MemoryBytes == 0 {
		return
	}
	limit := n.MemoryBytes
	of := "the machine's"
	if n.LimitBytes > 0 && n.LimitBytes < limit {
		limit = n.LimitBytes
		of = "a limit of"
	}
	cache := max(min(limit-n.ResidentBytes, n.AvailableBytes), 0)
	evidence := fmt.Sprintf("It uses %s of %s %s, and %s remain for the page cache.",
		prose.Bytes(n.ResidentBytes), of, prose.Bytes(limit), prose.Bytes(cache))
	if n.ResidentBytes == 0 { // The node is not running.
		evidence = fmt.Sprintf("Of %s %s, it may use %s.", of,
			prose.Bytes(limit), prose.Bytes(cache))
	}
	switch {
	case below(limit-n.ResidentBytes, limit, 10):
		v.add(Failure, evidence+" The kernel may kill it.",
			"Give it more memory, or lower queued.max.request.bytes.")
	case n.SwappedBytes > maxSwapBytes:
		v.add(Warning, prose.Bytes(n.SwappedBytes)+" of the process are in swap, so requests may "+
			"wait for the disk.", "Set vm.swappiness=1, or give it more memory.")
	case cache < minCacheBytes:
		v.add(Warning, evidence+" Consumers that are slightly behind read from the disk.",
			"Give it more memory: enough for 30 seconds of writes.")
	default:
		v.ok(evidence)
	}
}
