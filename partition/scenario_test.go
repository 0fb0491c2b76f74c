package partition

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"oncelog/config"
	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A scenario runs every kind of operation that changes a log directory: creation, appends,
// transactions, rolls, syncs, checkpoints, new epochs, deletions, name reuse, idling and restarts.
type scenario struct {
	t      *testing.T
	disk   *vfs.Mem
	fsys   vfs.FS
	cfg    *config.Topic
	n      *node
	strict bool // an error fails the test; otherwise the scenario continues

	mu   sync.Mutex // guards the fields below, which the injector reads
	all  map[protocol.UUID]*trackedPartition
	seq  map[int64]int32
	step string
	errs map[string][]error // append errors, by topic
}

// trackedPartition is one partition of a scenario.
type trackedPartition struct {
	topic   string
	p       *Partition // nil while the directory is closed
	sent    []protocol.Batch
	acked   int64 // end offset of the acknowledged records
	synced  int64 // highest durable offset observed
	start   int64 // checkpointed log start offset
	deleted bool  // its deletion has begun
}

// guarantees describes the data that must survive a crash, by topic ID.
type guarantees map[protocol.UUID]trackedPartition

func (sc *scenario) guarantees() guarantees {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	promised := guarantees{}
	for id, v := range sc.all {
		if v.p != nil && !v.deleted && v.p.Err() == nil {
			v.synced = max(v.synced, v.p.log.Durable())
		}
		promised[id] = trackedPartition{
			topic: v.topic, acked: v.acked, synced: v.synced, start: v.start, deleted: v.deleted,
		}
	}
	return promised
}

func (sc *scenario) currentStep() string {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.step
}

func (sc *scenario) do(step string, what func() error) bool {
	sc.mu.Lock()
	sc.step = step
	sc.mu.Unlock()
	err := what()
	if err != nil && sc.strict {
		sc.t.Fatalf("%s: %v", step, err)
	}
	return err == nil
}

// open opens the directory and leads all its partitions in a new epoch.
func (sc *scenario) open() bool {
	return sc.do("open", func() error {
		n, err := tryOpen(sc.t, sc.fsys, "/data", sc.cfg)
		if err != nil {
			sc.n = nil
			return err
		}
		sc.n = n
		for p := range sc.n.All() {
			sc.mu.Lock()
			if v := sc.all[p.id]; v != nil {
				v.p = p
			}
			sc.mu.Unlock()
			err = errors.Join(err, p.Lead(p.epochs.get().latest()+1, []int32{1}, []int32{1}))
		}
		return err
	})
}

func (sc *scenario) close() {
	sc.do("close", func() error {
		sc.mu.Lock()
		for _, v := range sc.all {
			v.p = nil
		}
		sc.mu.Unlock()
		return sc.n.Close()
	})
}

func (sc *scenario) create(topic string, id byte) *trackedPartition {
	v := &trackedPartition{topic: topic}
	sc.do("create "+topic, func() (err error) {
		p, err := sc.n.Create(topic, protocol.UUID{id}, 0, sc.cfg, start)
		if err != nil {
			return err
		}
		sc.mu.Lock()
		v.p = p
		sc.all[p.id] = v
		sc.mu.Unlock()
		if id%2 == 0 {
			p.createFiles()
		}
		return p.Lead(0, []int32{1}, []int32{1})
	})
	return v
}

// append appends a batch with its producer's next sequence number.
func (sc *scenario) append(v *trackedPartition, s spec) bool {
	if v.p == nil {
		return false
	}
	s.seq = sc.seq[s.pid]
	ok := sc.do("append to "+v.topic, func() error {
		r := s.request(sc.t)
		if s.txn {
			g, _, err := v.p.Verify(s.pid, 0, s.seq, false, start)
			if err != nil {
				return err
			}
			r.Guard = g
		}
		return sc.write(v, r)
	})
	if ok && s.pid != 0 {
		sc.seq[s.pid] += int32(max(1, s.n))
	}
	return ok
}

func (sc *scenario) endTxn(v *trackedPartition, pid int64, commit bool) {
	if v.p == nil {
		return
	}
	sc.do("end in "+v.topic, func() error {
		b := controlmarkers.Encode(controlmarkers.Marker{Commit: commit}, pid, 0, start.UnixMilli())
		return sc.write(v, AppendRequest{
			Batch: b, Origin: OriginCoordinator, Acks: -1, ExpectEpoch: -1, Now: start,
		})
	})
}

func (sc *scenario) write(v *trackedPartition, r AppendRequest) error {
	a, err := v.p.Append(r)
	if err == nil {
		err = v.p.AwaitHW(sc.t.Context(), a.LastOffset+1)
	}
	sc.mu.Lock()
	defer sc.mu.Unlock()
	v.sent = append(v.sent, slices.Clone(r.Batch))
	if err != nil {
		sc.errs[v.topic] = append(sc.errs[v.topic], err)
	}
	if err == nil {
		v.acked = max(v.acked, a.LastOffset+1)
	}
	return err
}

func (sc *scenario) checkpoint() {
	sc.do("checkpoint", func() error {
		starts := map[*trackedPartition]int64{}
		for _, v := range sc.all {
			if v.p != nil && v.p.log != nil {
				starts[v] = v.p.log.Start()
			}
		}
		err := errors.Join(sc.n.checkpointRecoveryPoints(), sc.n.checkpointHighWatermarks())
		if err != nil {
			return err
		}
		sc.mu.Lock()
		defer sc.mu.Unlock()
		for v, at := range starts {
			v.start = at
		}
		return nil
	})
}

func (sc *scenario) delete(v *trackedPartition) {
	sc.do("delete "+v.topic, func() error {
		sc.mu.Lock()
		v.deleted = true
		sc.mu.Unlock()
		return sc.n.Delete(v.topic, 0)
	})
}

// ifOnline runs a step on a partition if it is online.
func (sc *scenario) ifOnline(v *trackedPartition, step string, what func(p *Partition) error) {
	if v.p != nil && v.p.Err() == nil {
		sc.do(step, func() error { return what(v.p) })
	}
}

func (sc *scenario) run() {
	if !sc.open() {
		return
	}
	a := sc.create("a", 1)
	b := sc.create("b", 2)
	for i := range 6 {
		sc.append(a, spec{pid: 1, n: 1 + i%2})
		sc.append(b, spec{pid: 2, txn: true})
	}
	sc.endTxn(b, 2, false)
	sc.ifOnline(a, "sync", (*Partition).Sync)
	sc.checkpoint()
	sc.ifOnline(a, "new epoch", func(p *Partition) error {
		return p.Lead(3, []int32{1}, []int32{1})
	})
	for i := range 8 {
		sc.append(a, spec{pid: 3, txn: true})
		sc.append(b, spec{n: 2})
		if i%3 == 2 {
			sc.endTxn(a, 3, i == 2)
		}
	}
	sc.ifOnline(b, "advance", (*Partition).advance)
	sc.checkpoint()
	sc.append(b, spec{pid: 2, txn: true})
	sc.append(b, spec{n: 2})
	sc.endTxn(b, 2, false)
	sc.ifOnline(b, "advance", (*Partition).advance)
	sc.append(b, spec{pid: 5})
	sc.ifOnline(b, "sync", (*Partition).Sync)
	sc.ifOnline(a, "delete records", func(p *Partition) error {
		_, err := p.DeleteRecords(min(9, p.Offsets().HW))
		return err
	})
	sc.checkpoint()
	sc.ifOnline(a, "retention", func(p *Partition) error { return p.applyRetention(start) })
	sc.ifOnline(a, "roll", func(p *Partition) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.rollLocked(start)
	})
	sc.delete(b)
	c := sc.create("b", 3)
	for range 3 {
		sc.append(c, spec{pid: 4})
		sc.append(a, spec{pid: 1})
	}
	sc.ifOnline(a, "idle", func(p *Partition) error {
		p.quiesce()
		p.quiesce()
		return p.Err()
	})
	sc.close()
	if !sc.open() {
		return
	}
	sc.append(c, spec{pid: 4})
	sc.append(a, spec{pid: 1})
	sc.ifOnline(c, "sync", (*Partition).Sync)
	sc.append(c, spec{pid: 4})
	sc.ifOnline(a, "advance", (*Partition).advance)
	sc.checkpoint()
	sc.append(a, spec{pid: 3, txn: true})
	sc.endTxn(a, 3, false)
	sc.append(a, spec{pid: 1})
	sc.close()
}

func newScenario(t *testing.T, disk *vfs.Mem, strict bool, injector vfs.Injector) *scenario {
	return &scenario{
		t:      t,
		disk:   disk,
		fsys:   vfs.Inject(disk, injector),
		strict: strict,
		all:    map[protocol.UUID]*trackedPartition{},
		seq:    map[int64]int32{},
		errs:   map[string][]error{},
		cfg:    smallSegments(t, "file.delete.delay.ms", "0"),
	}
}
