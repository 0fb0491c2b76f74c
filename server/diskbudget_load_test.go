package server

import (
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// unsyncedFS skips File.Sync, for which a Mem keeps a second copy of the file.
type unsyncedFS struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

func (u unsyncedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// A diskAuditor checks each write and each removal of a segment by the files alone.
type diskAuditor struct {
	t    *testing.T
	disk *vfs.Mem
	size int64

	mu        sync.Mutex
	shown     map[string]report.DiskSegment // by path, from earlier reports
	open      int64                         // first offset of the open transaction in txn-0, or -1
	starts    map[string]int64              // by directory, after the removals
	leastFree int64
	deleted   int64
}

func (a *diskAuditor) observe(op vfs.Op) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	dir := path.Base(path.Dir(op.Name))
	switch {
	case op.Kind == vfs.OpWrite:
		_, free, _ := a.disk.Usage("/")
		a.leastFree = min(a.leastFree, free-int64(op.Len))
	case (op.Kind == vfs.OpRename || op.Kind == vfs.OpRemove) && path.Ext(op.Name) == ".log" &&
		dir != "table-0": // compaction is checked by its result
		if err := a.checkRemoval(op.Name, dir); err != nil {
			a.t.Errorf("%s: %v", op.Name, err)
		}
	}
	return nil
}

func (a *diskAuditor) checkRemoval(name, dir string) error {
	sizes := map[string]int64{}
	used := int64(0)
	dirs, _ := a.disk.ReadDir("/data")
	for _, d := range dirs {
		files, _ := a.disk.ReadDir("/data/" + d.Name())
		for _, f := range files {
			if info, err := f.Info(); err == nil && path.Ext(f.Name()) == ".log" {
				topic, _, _ := strings.Cut(d.Name(), "-")
				sizes[topic] += info.Size()
				used += info.Size()
			}
		}
	}
	info, _ := a.disk.Stat(name)
	s, shown := a.shown[name]
	start := a.starts[dir]
	a.starts[dir] = s.LastOffset + 1
	a.deleted += info.Size()
	// A compaction may end between a plan and its deletions.
	used += a.size / 50
	switch {
	case !shown || s.Bytes != info.Size():
		return fmt.Errorf("%d bytes, but shown as %+v", info.Size(), s)
	case s.Topic != "greedy" && s.Topic != "txn", s.FirstOffset != start:
		return fmt.Errorf("not the oldest segment of a large topic: %+v", s)
	case used <= a.size*72/100:
		return fmt.Errorf("only %d bytes are used", used)
	case time.Since(info.ModTime()) < time.Minute:
		return fmt.Errorf("written %v ago", time.Since(info.ModTime()))
	case dir == "txn-0" && a.open >= 0 && s.LastOffset >= a.open:
		return fmt.Errorf("a transaction is open at %d", a.open)
	case sizes[s.Topic] < sizes["greedy"], sizes[s.Topic] < sizes["txn"] && a.open < 0:
		return fmt.Errorf("not the largest topic: %v", sizes)
	}
	return nil
}

func (a *diskAuditor) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
}

// A loadedLog is one partition of the load. Each record holds its own number.
type loadedLog struct {
	topic    string
	index    int32
	permille int64            // of the load
	offsets  map[int64]uint64 // the acknowledged records
}

const loadKeys = 16

func (l *loadedLog) dir() string { return fmt.Sprintf("%s-%d", l.topic, l.index) }

// tryProduce sends one record, and returns its offset, or -1 if the budget refuses it.
func (l *loadedLog) tryProduce(c *client, spec protocol.BatchSpec, size int64) int64 {
	n := uint64(len(l.offsets))
	r := protocol.Record{Key: []byte{byte(n % loadKeys)}, Value: make([]byte, size)}
	binary.BigEndian.PutUint64(r.Value, n)
	spec.BaseTimestamp = time.Now().UnixMilli()
	b, _ := protocol.AppendBatch(nil, spec, []protocol.Record{r})
	req := txnProduce(12, "tid", l.topic, l.index, b)
	got := do(c, req).Topics[0].Partitions[0]
	synctest.Wait()
	if got.ErrorCode == 0 {
		l.offsets[got.BaseOffset] = n
	} else if got.ErrorCode != kerr.KafkaStorageError.Code {
		c.t.Fatalf("%s: error %d", l.dir(), got.ErrorCode)
	}
	return got.BaseOffset
}

// verify reads the log from start, and expects every record that was acknowledged since.
func (l *loadedLog) verify(c *client, start int64) {
	found := map[int64]uint64{}
	at := start
	end := start + 1
	for at < end {
		got := do(c, fetchRequest(11, l.topic, at, l.index)).Topics[0].Partitions[0]
		end = got.HighWatermark
		if got.ErrorCode != 0 || got.LogStartOffset != start {
			c.t.Fatalf("%s: error %d, start %d, want %d",
				l.dir(), got.ErrorCode, got.LogStartOffset, start)
		}
		for rest := got.RecordBatches; ; {
			b, more, err := protocol.SplitBatch(rest)
			if err != nil {
				break
			}
			var decoded kmsg.RecordBatch
			var r kmsg.Record
			if h := b.Header(); !h.Control() && decoded.ReadFrom(b) == nil &&
				r.ReadFrom(decoded.Records) == nil {
				found[h.BaseOffset] = binary.BigEndian.Uint64(r.Value)
			}
			at = b.Header().BaseOffset + 1
			rest = more
		}
	}
	for offset, n := range l.offsets {
		superseded := l.topic == "table" && n+loadKeys < uint64(len(l.offsets))
		if got, ok := found[offset]; offset >= start && !superseded && (!ok || got != n) {
			c.t.Fatalf("%s: offset %d is lost", l.dir(), offset)
		}
	}
}

func startAudited(t *testing.T, a *diskAuditor, logged *testenv.LogBuffer) (*Server, *client) {
	o := memoryStorage(t, "log.disk.budget=80%", "transaction.max.timeout.ms=3600000")
	listener := testenv.NewListener("")
	o.FS = vfs.Inject(unsyncedFS{a.disk}, a.observe)
	o.Logger = slog.New(slog.NewTextHandler(logged, nil))
	o.Listen = func(context.Context, string, string) (net.Listener, error) { return listener, nil }
	s := startServerWith(t, o)
	conn, _ := listener.Dial()
	t.Cleanup(func() { conn.Close() })
	c := &client{t: t, conn: conn}
	c.createTopic("greedy", 3)
	c.createTopic("txn", 1)
	c.createTopic("modest", 1)
	c.createTopic("exempt", 1, "disk.budget.exempt=true")
	c.createTopic("table", 1, "cleanup.policy=compact")
	return s, c
}

// An hour of load offers four times the disk, with the default segments of 1 GiB. One transaction
// stays open for so long that the budget runs out of segments to delete.
func TestBudgetUnderAnHourOfLoad(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(testenv.Size(100, 30)))
	synctest.Test(t, testBudgetUnderAnHourOfLoad)
}

func testBudgetUnderAnHourOfLoad(t *testing.T) {
	size := testenv.Size[int64](16<<20, 1<<30)
	ticks := testenv.Size[int64](360, 1800)
	a := &diskAuditor{
		t: t, disk: vfs.NewMem(), size: size, leastFree: size, open: -1,
		shown: map[string]report.DiskSegment{}, starts: map[string]int64{},
	}
	a.disk.SetCapacity(size)
	var logged testenv.LogBuffer
	s, c := startAudited(t, a, &logged)
	logs := []*loadedLog{
		{"txn", 0, 250, nil}, {"greedy", 0, 300, nil}, {"greedy", 1, 200, nil},
		{"greedy", 2, 100, nil}, {"modest", 0, 20, nil}, {"exempt", 0, 30, nil},
		{"table", 0, 100, nil},
	}
	for _, l := range logs {
		l.offsets = map[int64]uint64{}
	}
	c.findCoordinator()
	started := do(c, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new("tid"), TransactionTimeoutMillis: 3600_000,
		ProducerID: -1, ProducerEpoch: -1,
	})
	p := producer{tid: "tid", id: started.ProducerID, epoch: started.ProducerEpoch}
	plain := protocol.BatchSpec{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}
	var sequence int32
	var written int64
	ticker := time.NewTicker(time.Hour / time.Duration(ticks))
	defer ticker.Stop()
	for began := time.Now(); time.Since(began) < time.Hour; <-ticker.C {
		a.noteShown(c.disk("").Next)
		for _, l := range logs {
			spec := plain
			bytes := 4 * size / ticks * l.permille / 1000
			if l.topic == "txn" {
				spec = protocol.BatchSpec{
					ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: sequence,
					Transactional: true,
				}
			}
			offset := l.tryProduce(c, spec, bytes)
			if offset < 0 {
				continue
			}
			written += bytes
			if l.topic == "txn" {
				sequence++
				if sequence == 1 {
					a.update(func() { a.open = offset })
				}
			}
		}
		minute := time.Since(began) / time.Minute
		if sequence >= 5 && (minute < 10 || minute > 39) {
			a.update(func() { a.open = -1 })
			p.end(c, sequence%2 == 1)
			sequence = 0
		}
	}
	for _, l := range logs {
		l.verify(c, a.starts[l.dir()])
	}
	refused := budgetMetric(s, "refused_batches_total")
	t.Logf("written %d MiB, deleted %d MiB, least free %d MiB, refused %v batches",
		written>>20, a.deleted>>20, a.leastFree>>20, refused)
	if a.leastFree < size*15/100 || written < 3*size || refused == 0 ||
		c.disk("").Stage != "reclaiming" {
		t.Errorf("%+v", c.disk(""))
	}
	lines := strings.Count(logged.String(), "disk budget deleted a segment")
	if budgetMetric(s, "deleted_bytes_total") != float64(a.deleted) ||
		budgetMetric(s, "deleted_segments_total") != float64(lines) {
		t.Errorf("%d bytes deleted and %d segments logged, but other counts", a.deleted, lines)
	}
}

// noteShown records the segments that the broker has announced for deletion.
func (a *diskAuditor) noteShown(next []report.DiskSegment) {
	a.update(func() {
		for _, s := range next {
			name := fmt.Sprintf("/data/%s-%d/%020d.log", s.Topic, s.Partition, s.FirstOffset)
			a.shown[name] = s
		}
	})
}
