package partition

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// damagedDir is a log directory for a test to damage. Its partition t-0 has several segments, an
// idempotent producer, committed and aborted transactions and two leader epochs. A second partition
// stays intact.
type damagedDir struct {
	t       *testing.T
	disk    *vfs.Mem
	open    func() *node
	batches []protocol.Batch
	aborted []AbortedTxn
	bases   []int64 // segment base offsets
	end     int64
}

func newDamagedDir(t *testing.T, clean bool) *damagedDir {
	t.Helper()
	d := &damagedDir{t: t, disk: vfs.NewMem()}
	d.open = func() *node { return open(t, d.disk, smallSegments(t)) }
	n := d.open()
	other, err := n.Create("other", protocol.UUID{9}, 0, n.topic, start)
	if err == nil {
		err = other.Lead(0, []int32{1}, []int32{1})
	}
	if err != nil {
		t.Fatal(err)
	}
	mustProduce(t, other, spec{})
	p := n.lead()
	seq := int32(0)
	for i := range int32(6) {
		mustProduce(t, p, spec{pid: 5, seq: i, value: strings.Repeat("v", 60)})
		for range 2 {
			mustProduce(t, p, spec{
				pid: 6, seq: seq, txn: true, n: 2, value: strings.Repeat("t", 50),
			})
			seq += 2
		}
		endTxn(t, p, 6, 0, i%2 == 0)
		if i == 2 {
			mustLead(t, p, 4)
		}
	}
	d.batches, d.aborted = readAll(t, p)
	for _, s := range p.log.Segments() {
		d.bases = append(d.bases, s.Base)
	}
	d.end = p.log.End()
	if len(d.bases) < 4 || len(d.aborted) != 3 {
		t.Fatal(d.bases, d.aborted)
	}
	if clean {
		n.close()
	} else {
		n.Abandon()
	}
	return d
}

// readAll reads a whole partition at read_committed.
func readAll(t *testing.T, p *Partition) (batches []protocol.Batch, aborted []AbortedTxn) {
	t.Helper()
	for from := p.Offsets().Start; from < p.Offsets().LSO; {
		more, res, err := read(t, p, ReadRequest{
			Offset: from, Isolation: ReadCommitted, CurrentLeaderEpoch: -1,
		})
		if err != nil || len(more) == 0 {
			t.Fatal(from, err)
		}
		for _, b := range more {
			batches = append(batches, slices.Clone(b))
		}
		for _, a := range res.Aborted {
			if !slices.Contains(aborted, a) {
				aborted = append(aborted, a)
			}
		}
		from = more[len(more)-1].Header().LastOffset() + 1
	}
	return batches, aborted
}

// file returns the path of a file of the i-th segment. A negative i counts from the end.
func (d *damagedDir) file(i int, ext string) string {
	if i < 0 {
		i += len(d.bases)
	}
	return "/data/t-0/" + log.FileName(d.bases[i], ext)
}

func (d *damagedDir) remove(names ...string) {
	for _, name := range names {
		if err := d.disk.Remove(name); err != nil {
			d.t.Fatal(name, err)
		}
	}
}

func (d *damagedDir) change(name string, change func([]byte) []byte) {
	overwrite(d.t, d.disk, name, change(readFile(d.t, d.disk, name)))
}

func (d *damagedDir) all(ext string) (list []string) {
	for _, name := range listDir(d.t, d.disk, "/data/t-0") {
		if strings.HasSuffix(name, ext) {
			list = append(list, "/data/t-0/"+name)
		}
	}
	return list
}

func flipAt(i int) func([]byte) []byte {
	return func(b []byte) []byte {
		b[i] ^= 0x40
		return b
	}
}

func cutBy(n int) func([]byte) []byte { return func(b []byte) []byte { return b[:len(b)-n] } }

// flipRecordBit corrupts the records of a segment's first batch.
func flipRecordBit(b []byte) []byte {
	b[90] ^= 0x40
	return b
}

// The outcomes of damage.
const (
	intact    = iota // no record is lost
	truncated        // the log ends earlier
	offline          // the partition is offline
)

// Repairable damage is repaired and logged. Other damage takes the partition offline and is logged
// with its location. The second partition and unknown files are unaffected.
func TestDamage(t *testing.T) {
	for _, tt := range damageCases {
		t.Run(tt.name, func(t *testing.T) {
			d := newDamagedDir(t, tt.clean)
			tt.damage(d)
			before := d.foreign()
			n := d.open()
			d.checkOther(n)
			p, err := n.Create("t", protocol.UUID{1}, 0, n.topic, start)
			if err != nil {
				t.Fatal(err)
			}
			if p.Err() == nil {
				mustLead(t, p, p.epochs.get().latest()+1)
			}
			d.checkServed(p, tt.want)
			p.repairIndexes()
			lines := n.logs.String()
			if tt.wantLog != "" && !strings.Contains(lines, tt.wantLog) ||
				tt.wantLog == "" && strings.Contains(lines, "level=WARN") {
				t.Errorf("logged\n%swant %q", lines, tt.wantLog)
			}
			for _, name := range before {
				if string(readFile(t, d.disk, name)) != "mine" {
					t.Errorf("%s was changed", name)
				}
			}
			d.checkRestart(n, tt.want)
		})
	}
}

// No recovery reads below the recovery point, and a clean start checks only what is used.
func TestTransactionIndexesBelowRecoveryPoint(t *testing.T) {
	damages := map[string]func(*damagedDir, string){
		"missing": func(d *damagedDir, name string) { d.remove(name) },
		"torn":    func(d *damagedDir, name string) { d.change(name, cutBy(3)) },
		"short": func(d *damagedDir, name string) {
			d.change(name, cutBy(controlmarkers.EntrySize))
		},
	}
	kill := func(n *node) { n.Abandon() }
	stop := (*node).close
	endings := map[string][2]func(*node){ // before and after the damage
		"killed": {kill}, "killed, then stopped": {kill, stop},
		"stopped, then killed": {stop, kill}, "stopped twice": {stop, stop},
	}
	for how, ends := range endings {
		for what, damage := range damages {
			for file := range 3 {
				t.Run(fmt.Sprint(how, "/", what, "/", file), func(t *testing.T) {
					d := newDamagedDir(t, true)
					ends[0](d.open())
					damage(d, d.all(".txnindex")[file])
					if ends[1] != nil {
						ends[1](d.open())
					}
					n := d.open()
					defer n.close()
					p := n.Get("t", 0)
					mustLead(t, p, 5)
					d.checkServed(p, intact)
				})
			}
		}
	}
}

// foreign lists the files that the broker did not write.
func (d *damagedDir) foreign() (list []string) {
	for _, dir := range []string{"/data", "/data/t-0"} {
		for _, name := range listDir(d.t, d.disk, dir) {
			data, err := vfs.ReadFile(d.disk, dir+"/"+name, 100)
			if err == nil && string(data) == "mine" {
				list = append(list, dir+"/"+name)
			}
		}
	}
	return list
}

func (d *damagedDir) checkOther(n *node) {
	d.t.Helper()
	other := n.Get("other", 0)
	if err := other.Lead(8, []int32{1}, []int32{1}); err != nil || other.Offsets().HW < 1 {
		d.t.Errorf("the other partition: %+v, %v", other.Offsets(), err)
	}
	mustProduce(d.t, other, spec{})
}

// checkServed verifies what readers get.
func (d *damagedDir) checkServed(p *Partition, want int) {
	d.t.Helper()
	if want == offline {
		// Some damage is found by the first reader.
		for from := int64(0); from < d.end && p.Err() == nil; from++ {
			_, _, _ = read(d.t, p, ReadRequest{Offset: from, CurrentLeaderEpoch: -1})
		}
		if err := p.Err(); !errors.Is(err, kerr.KafkaStorageError) {
			d.t.Errorf("it is not offline: %v, %+v", err, p.Offsets())
		}
		return
	}
	for from := int64(0); from < p.Offsets().HW; from++ {
		_, _, err := read(d.t, p, ReadRequest{
			Offset: from, MaxBytes: 1, MinOne: true, CurrentLeaderEpoch: -1,
		})
		if err != nil {
			d.t.Fatal(from, err)
		}
	}
	batches, aborted := readAll(d.t, p)
	if want == intact &&
		(len(batches) != len(d.batches) || !reflect.DeepEqual(aborted, d.aborted)) ||
		want == truncated && len(batches) >= len(d.batches) {
		d.t.Errorf("%d of %d batches, aborted %v, want %v",
			len(batches), len(d.batches), aborted, d.aborted)
	}
	for i, b := range batches {
		h := b.Header()
		g := d.batches[i].Header()
		if h.BaseOffset != g.BaseOffset || h.LeaderEpoch != g.LeaderEpoch || h.CRC != g.CRC {
			d.t.Fatalf("batch %d is %+v, was %+v", i, h, g)
		}
	}
	if want == intact {
		a, err := produce(d.t, p, spec{pid: 5, seq: 5, value: strings.Repeat("v", 60)})
		if err != nil || !a.Duplicate {
			d.t.Errorf("a retry of the last batch: %+v, %v", a, err)
		}
		for _, e := range []int32{0, 4} {
			if !slices.ContainsFunc(p.epochs.get(), func(s logdir.EpochStart) bool {
				return s.Epoch == e
			}) {
				d.t.Errorf("epochs %v", p.epochs.get())
			}
		}
	}
}

// checkRestart verifies that repairs persist, and that a loss keeps the partition offline until the
// damage report is removed.
func (d *damagedDir) checkRestart(n *node, want int) {
	d.t.Helper()
	end := int64(-1)
	if p := n.Get("t", 0); p.Err() == nil {
		end = p.log.End()
	}
	_ = n.Close()
	held := slices.Contains(listDir(d.t, d.disk, "/data/t-0"), logdir.DamageFile)
	n = d.open()
	d.checkOther(n)
	p := n.Get("t", 0)
	if want != offline || !held {
		if want != offline && (p.Err() != nil || p.log.End() != end) {
			d.t.Errorf("after another start: %v", p.Err())
		}
		return
	}
	if err := p.Err(); err == nil || !strings.Contains(fmt.Sprint(err), logdir.DamageFile) {
		d.t.Errorf("the restart ignored the damage report: %v", err)
	}
	_ = n.Close()
	d.remove("/data/t-0/" + logdir.DamageFile)
	n = d.open()
	if p := n.Get("t", 0); p.Err() != nil {
		d.t.Errorf("the loss was accepted, and it is offline: %v", p.Err())
	}
}

// A directory that Kafka wrote last has no entry counts for its indexes.
func TestTornTransactionIndexWithoutCounts(t *testing.T) {
	d := newDamagedDir(t, true)
	d.remove("/data/" + logdir.ManifestFile)
	d.remove("/data/txnindex-checkpoint")
	d.change(d.all(".txnindex")[0], cutBy(5))
	n := d.open()
	defer n.close()
	p := n.Get("t", 0)
	mustLead(t, p, 5)
	d.checkServed(p, intact)
}
