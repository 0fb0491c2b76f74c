package sim

import (
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// failFiles makes the changes to some files fail.
func (m *nemesis) failFiles(n *node, d time.Duration) {
	part := pick(m.rng, "/t0-0/", "/t0-1/", "/t1-", "/"+keyedTopic, "/"+trimmedTopic,
		"/"+cycledTopic, "/__transaction_state-0/", "/__consumer_offsets-1/",
		".txnindex", ".snapshot", "checkpoint")
	m.trace.notef("the names contain %q", part)
	n.disk.only.Store(&part)
	m.failDisk(n, &n.disk.failing, d)
}

// failDisk starts a period of I/O errors. Then the operator restarts the node.
func (m *nemesis) failDisk(n *node, errors *period, d time.Duration) {
	errors.extend(d)
	m.faults.extend(d + time.Second)
	clean := oneIn(m.rng, 2)
	m.net.late.Go(func() {
		if !sleep(m.ctx, d) {
			return
		}
		p := n.process.Load()
		how := ending{downtime: func() {}}
		if clean {
			p.terminate(how)
		} else {
			p.end(how)
		}
	})
}

func (m *nemesis) shortenLogs(n *node, d time.Duration)    { m.damage(n, d, m.shortenLog) }
func (m *nemesis) removeReplicas(n *node, d time.Duration) { m.damage(n, d, m.removeReplica) }

// shortenLog cuts a segment below its checkpointed high watermark, so the node can detect it.
func (m *nemesis) shortenLog(disk *vfs.Mem, dir string, highWatermark int64) {
	segments := segmentFiles(disk, dir)
	if len(segments) == 0 {
		return
	}
	name := segments[len(segments)-1]
	data, _ := vfs.ReadFile(disk, name, 1<<30)
	var sizes []int
	size := 0
	for _, b := range splitBatches(data) {
		if b.Header().BaseOffset < highWatermark {
			sizes = append(sizes, size, size+m.rng.IntN(len(b)))
		}
		size += len(b)
	}
	if f, err := disk.OpenFile(name, os.O_WRONLY, 0); err == nil && len(sizes) > 0 {
		m.trace.notef("%s is cut", name)
		f.Truncate(int64(pick(m.rng, sizes...)))
		f.Sync()
	}
}

func (m *nemesis) removeReplica(disk *vfs.Mem, dir string, _ int64) {
	m.trace.notef("%s is removed", dir)
	disk.RemoveAll(dir)
	disk.SyncDir(path.Dir(dir))
}

// damageDerivedFiles cuts or removes files that a replica can rebuild from its log.
func (m *nemesis) damageDerivedFiles(n *node, d time.Duration) {
	rng := m.stream(m.rng.Uint64()) // a stop ends on another goroutine
	how := ending{downtime: m.downFor(d), damage: func(disk *vfs.Mem) {
		kind := pick(rng, ".index", ".timeindex", ".txnindex", ".snapshot", "epoch-checkpoint")
		for _, topic := range []string{firstTopic, keyedTopic, "__consumer_offsets"} {
			dir := path.Join(dataDir, topicPartition{topic, rng.Int32N(coordinators)}.String())
			files, _ := disk.ReadDir(dir)
			for _, f := range files {
				if name := path.Join(dir, f.Name()); strings.HasSuffix(name, kind) {
					m.trace.notef("%s is damaged", name)
					data, _ := vfs.ReadFile(disk, name, 1<<30)
					if len(data) > 3 && oneIn(rng, 2) {
						vfs.WriteFileAtomic(disk, name, data[:len(data)-3])
					} else {
						disk.Remove(name)
					}
				}
			}
		}
	}}
	p := n.process.Load()
	if oneIn(m.rng, 2) {
		p.terminate(how)
	} else {
		p.end(how)
	}
}

// damage kills a node of a healthy cluster, and changes some of its replicas without a reboot.
// Often the others are killed too, which leaves it a candidate in the elections.
func (m *nemesis) damage(n *node, d time.Duration, change func(*vfs.Mem, string, int64)) {
	m.awaitHealthy()
	if m.size == 1 || !m.awaitWhole("the ISRs are full before the damage") {
		return
	}
	m.endDamaged(n, d, func(disk *vfs.Mem, dir string, highWatermark int64) {
		if oneIn(m.rng, 2) {
			change(disk, dir, highWatermark)
		}
	})
	n.diesRegistering.Store(oneIn(m.rng, 3))
	all := !oneIn(m.rng, 3)
	for _, other := range m.nodes() {
		if all && other != n {
			other.process.Load().end(ending{downtime: m.downFor(upTo(m.rng, d))})
		}
	}
}

// endDamaged kills a node, and changes each replica that has a checkpointed high watermark.
func (m *nemesis) endDamaged(n *node, d time.Duration, change func(*vfs.Mem, string, int64)) {
	m.lossy = true
	m.damaged = true
	m.faults.extend(d)
	n.process.Load().end(ending{downtime: m.downFor(upTo(m.rng, d)), damage: func(disk *vfs.Mem) {
		for _, dir := range m.logDirs() {
			text, _ := vfs.ReadFile(disk, dir+"/replication-offset-checkpoint", 1<<20)
			for line := range strings.Lines(string(text)) {
				var tp topicPartition
				var offset int64
				_, err := fmt.Sscan(line, &tp.topic, &tp.partition, &offset)
				if err == nil && offset > 0 {
					change(disk, path.Join(dir, tp.String()), offset)
				}
			}
		}
	}})
}

// cutPowerInRetention cuts the leader's power when it has just removed a producer's only batch.
func (a *faultScript) cutPowerInRetention() {
	n := a.leader
	in := &producer{id: 1 << 40}
	record := protocol.Record{Key: []byte(fillerKey), Value: []byte{}}
	offset, err := produceAt(a.ctx, a.operator, n.id, produceRequest(a.tp, in, a.now(), record))
	for end := time.Now().Add(3 * time.Second); err == nil && !passed(end); {
		if start, _ := a.listOffset(n.id, a.tp, 0, -2); start > offset {
			break
		}
		sleep(a.ctx, 50*time.Millisecond)
	}
	knows := func() (bool, error) {
		producers, err := a.producers(n.id, a.tp)
		return len(producers) > 0, err
	}
	defer a.rest()()
	before, _ := knows()
	n.process.Load().end(ending{powerLoss: a.mayLoseData(), downtime: func() {}})
	a.awaitWhole("the ISRs are full after a power loss")
	if after, err := knows(); before && !after && err == nil {
		a.failf("node %d has forgotten the producer of %v", n.id, a.tp)
	}
}

func segmentFiles(disk *vfs.Mem, dir string) (names []string) {
	files, _ := disk.ReadDir(dir)
	for _, f := range files {
		if path.Ext(f.Name()) == ".log" {
			names = append(names, path.Join(dir, f.Name()))
		}
	}
	return names
}
