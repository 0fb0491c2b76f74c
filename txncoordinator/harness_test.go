package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/coordinator/coordinatortest"
)

// harness runs a machine on a real shard and an in-memory log, inside a synctest bubble. The test
// acknowledges markers explicitly.
type harness struct {
	t           *testing.T
	host        *coordinator.Host[*Machine]
	log         *coordinatortest.Log
	epoch       int32
	settings    Settings
	nextID      int64
	provisional bool
	noIDs       bool
	failNext    bool // the log fails after its next append
	unacked     []*Markers
	waiting     []waiting
	calls       int
	printed     int64 // offset of the next record to print
}

type hookedLog struct {
	*coordinatortest.Log
	h *harness
}

func (l hookedLog) Append(a coordinator.AppendRequest) (int64, error) {
	if l.h.failNext {
		l.h.failNext = false
		defer l.Fail(kerr.NotEnoughReplicas)
	}
	return l.Log.Append(a)
}

type waiting struct {
	n       int
	pending coordinator.Pending
}

func newHarness(t *testing.T) *harness {
	h := &harness{
		t: t, log: &coordinatortest.Log{}, nextID: 1000,
		settings: Settings{
			TransactionVersion: 2, TimeoutInterval: 10 * time.Second,
			Expiration: 7 * 24 * time.Hour, ExpirationInterval: time.Hour,
		},
	}
	h.start()
	return h
}

func (h *harness) start() {
	h.host = coordinator.NewHost(coordinator.Options[*Machine]{
		Topic: "__transaction_state",
		New: func(partition, epoch int32) *Machine {
			return New(Options{
				CoordinatorEpoch: epoch,
				NextProducerID:   h.producerID,
				Provisional:      func(Partitions) bool { return h.provisional },
				Settings:         func() Settings { return h.settings },
			})
		},
		Effects: func(_ *Shard, effects []any) {
			for _, e := range effects {
				h.unacked = append(h.unacked, e.(*Markers))
			}
		},
		Logger: slog.New(slog.DiscardHandler),
	})
	h.host.Load(0, h.epoch, hookedLog{h.log, h})
	synctest.Wait()
}

func (h *harness) producerID() (int64, error) {
	if h.noIDs {
		return 0, kerr.CoordinatorLoadInProgress
	}
	h.nextID++
	return h.nextID - 1, nil
}

func (h *harness) restart() {
	h.log.Depose()
	h.host.Unload(0, h.epoch)
	h.host.Close()
	h.unacked = nil
	h.log = h.log.Next(true)
	h.epoch += 2
	h.start()
}

func (h *harness) shard() *Shard {
	s, err := h.host.Get(0)
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

// do runs an operation and describes its reply, or notes that the caller is parked.
func (h *harness) do(
	op func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output,
) string {
	h.calls++
	p := h.shard().Do(op)
	synctest.Wait()
	if !p.Ready() {
		h.waiting = append(h.waiting, waiting{h.calls, p})
		return fmt.Sprintf("waits as #%d\n", h.calls)
	}
	return replyText(p) + "\n"
}

func replyText(p coordinator.Pending) string {
	v, err := p.Await(context.Background())
	if err != nil {
		if known, ok := errors.AsType[*kerr.Error](err); ok {
			return fmt.Sprintf("%s (%d)", known.Message, known.Code)
		}
		return err.Error()
	}
	switch v := v.(type) {
	case nil:
		return "ok"
	case Producer:
		return fmt.Sprintf("ok %d/%d", v.ID, v.Epoch)
	case Partitions:
		return "absent: " + partitionsText(v)
	case kmsg.DescribeTransactionsResponseTransactionState:
		var p Partitions
		for _, t := range v.Topics {
			p = append(p, Topic{t.Topic, t.Partitions})
		}
		return fmt.Sprintf("%s %d/%d timeout=%d start=%s %s",
			v.State, v.ProducerID, v.ProducerEpoch, v.TimeoutMillis,
			timeText(v.StartTimestamp), partitionsText(p))
	case []kmsg.ListTransactionsResponseTransactionState:
		var b strings.Builder
		for _, row := range v {
			fmt.Fprintf(&b, "%s %d %s\n", row.TransactionalID, row.ProducerID, row.TransactionState)
		}
		return strings.TrimSuffix(b.String(), "\n")
	}
	return fmt.Sprint(v)
}

func partitionsText(p Partitions) string {
	var names []string
	for _, t := range p {
		for _, partition := range t.Partitions {
			names = append(names, fmt.Sprintf("%s-%d", t.Name, partition))
		}
	}
	return "[" + strings.Join(names, " ") + "]"
}

// timeText formats a timestamp relative to the start of the synctest clock.
func timeText(millis int64) string {
	if millis < 0 {
		return strconv.FormatInt(millis, 10)
	}
	return time.UnixMilli(millis).Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).String()
}

func recordText(r coordinator.KeyValue) string {
	id, ok, err := decodeKey(r.Key)
	if err != nil || !ok {
		return fmt.Sprintf("key %x: %v", r.Key, err)
	}
	if r.Value == nil {
		return id + ": forgotten"
	}
	m, err := decodeValue(r.Value)
	if err != nil {
		return fmt.Sprintf("%s: %v", id, err)
	}
	text := fmt.Sprintf("%s: %v %d/%d", id, m.state, m.producerID, m.epoch)
	if m.lastEpoch != noEpoch {
		text += fmt.Sprintf(" last=%d", m.lastEpoch)
	}
	if m.previousProducerID != m.producerID {
		text += fmt.Sprintf(" previous=%d", m.previousProducerID)
	}
	if m.nextProducerID != noProducerID {
		text += fmt.Sprintf(" next=%d", m.nextProducerID)
	}
	return text + fmt.Sprintf(" client=%d timeout=%d start=%s updated=%s %s",
		m.clientVersion, m.timeoutMillis,
		timeText(m.startMillis), timeText(m.updateMillis), partitionsText(m.partitions))
}

// newEvents describes the records and delayed replies since the last command.
func (h *harness) newEvents() string {
	var b strings.Builder
	for batch := range h.log.Batches(h.printed) {
		header := batch.Header()
		if header.BaseSequence != 0 || header.ProducerID != -1 {
			h.t.Errorf("batch %+v", header)
		}
		records := batch.Records(1 << 20)
		for records.Next() {
			r := records.Record()
			fmt.Fprintf(&b, "log %s\n",
				recordText(coordinator.KeyValue{Key: r.Key, Value: r.Value}))
		}
		records.Close()
		h.printed = header.LastOffset() + 1
	}
	h.waiting = slices.DeleteFunc(h.waiting, func(c waiting) bool {
		if c.pending.Ready() {
			fmt.Fprintf(&b, "#%d: %s\n", c.n, replyText(c.pending))
		}
		return c.pending.Ready()
	})
	return b.String()
}

func (h *harness) unackedText() string {
	var b strings.Builder
	for _, m := range h.unacked {
		kind := "abort"
		if m.Commit {
			kind = "commit"
		}
		fmt.Fprintf(&b, "%s %s %d/%d coordinator=%d version=%d %s\n",
			m.TransactionalID, kind, m.Producer.ID, m.Producer.Epoch,
			m.CoordinatorEpoch, m.TransactionVersion, partitionsText(m.Partitions))
	}
	return b.String()
}

// checkFold compares the machine with a fresh one that replays the log.
func (h *harness) checkFold() {
	h.t.Helper()
	got := map[string]string{}
	h.shard().Tell(func(m *Machine, _ time.Time) coordinator.Output {
		got = m.hardState()
		return coordinator.Output{}
	})
	synctest.Wait()
	fresh := New(Options{Settings: func() Settings { return h.settings }})
	if err := replayAll(fresh, h.log); err != nil {
		h.t.Fatal(err)
	}
	if want := fresh.hardState(); !maps.Equal(got, want) {
		h.t.Errorf("machine is not the fold of its log:\n%v\nfold:\n%v", got, want)
	}
}

func replayAll(m *Machine, log coordinator.Log) error {
	for b, err := range log.Batches(0) {
		if err != nil {
			return err
		}
		records := b.Records(1 << 20)
		for records.Next() {
			r := records.Record()
			record := coordinator.Record{Key: r.Key, Value: r.Value}
			if err := m.Replay(b.Header().BaseOffset+int64(r.OffsetDelta), record); err != nil {
				return err
			}
		}
		records.Close()
	}
	return nil
}

// hardState returns the formatted hard state of each id.
func (m *Machine) hardState() map[string]string {
	s := make(map[string]string)
	for id, t := range m.txns {
		if t.epoch != noEpoch {
			s[id] = fmt.Sprintf("%+v", t.metadata)
		}
	}
	return s
}

// mustAwait returns the result of c, and fails the test on an error.
func mustAwait[T any](tb testing.TB, c coordinator.Call[T]) T {
	v, err := c.Await(tb.Context())
	if err != nil {
		tb.Helper()
		tb.Fatal(err)
	}
	return v
}

// mustInit initializes a transactional id with a timeout of 15 minutes.
func mustInit(tb testing.TB, s *Shard, id string) Producer {
	r := InitProducerID{TransactionalID: id, TimeoutMillis: 900000, Expected: NoProducer}
	return mustAwait(tb, SubmitInitProducerID(s, r))
}

// mustAdd adds partitions under transaction version 2.
func mustAdd(tb testing.TB, s *Shard, id string, p Producer, partitions Partitions) {
	r := AddPartitions{TransactionalID: id, Producer: p, Partitions: partitions, ClientVersion: 2}
	mustAwait(tb, SubmitAddPartitions(s, r))
}
