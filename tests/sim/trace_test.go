package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// A trace records a run. It is recorded alike whether or not it is printed, because printing
// during the run would change the schedule.
type trace struct {
	start time.Time

	mu     sync.Mutex
	events []event
}

type event struct {
	at   time.Time
	text string
}

// A packet is the data of one write to a connection.
type packet struct {
	sent, due time.Time
	conn      int
	route     route
	data      []byte
}

func (t *trace) notef(format string, args ...any) {
	e := event{time.Now(), fmt.Sprintf(format, args...)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.events = append(t.events, e)
}

// logger returns the logger of a process. Its lines count until the process ends.
func (t *trace) logger(p *process) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{p}, nil))
}

type logWriter struct{ p *process }

// reportsPanic does not match a random id that contains the word.
var reportsPanic = regexp.MustCompile(`\bpanic(ked)?\b`)

func (w logWriter) Write(line []byte) (int, error) {
	n := w.p.node
	_, text, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" ")) // without the time
	text = bytes.ReplaceAll(text, []byte(n.sim.tempDir), nil)
	if bytes.HasPrefix(text, []byte(lossInCycled)) {
		n.sim.cycledLost.Store(true)
	} else if bytes.Contains(text, []byte("deleted records before they were copied")) {
		n.sim.skipped.Store(true)
	} else if bytes.Contains(text, []byte("copying a compacted partition again")) {
		n.sim.recopies.Add(1)
	}
	if bytes.Contains(text, []byte("panic")) && reportsPanic.Match(text) {
		n.sim.failf("node %d: %s", n.id, text)
	} else if !w.p.ended.Load() {
		n.sim.trace.notef("node %d: %s", n.id, text)
		w.p.checkRetention(string(text))
		n.checkAlarm(string(text))
	}
	return len(line), nil
}

// hash returns a digest of all events and all bytes on the network, with their times.
func (t *trace) hash(packets []packet) []byte {
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	for _, e := range t.events {
		h.Write(binary.AppendVarint(nil, e.at.UnixNano()))
		io.WriteString(h, e.text)
	}
	for _, p := range packets {
		h.Write(binary.AppendVarint(nil, p.due.UnixNano()))
		h.Write(p.data)
	}
	return h.Sum(nil)
}

// print writes the events and the Kafka requests and responses in the order of time.
func (t *trace) print(w io.Writer, packets []packet) {
	events := append(slices.Clone(t.events), t.decode(packets)...)
	slices.SortStableFunc(events, func(a, b event) int { return a.at.Compare(b.at) })
	for _, e := range events {
		fmt.Fprintf(w, "%.6f %s\n", e.at.Sub(t.start).Seconds(), e.text)
	}
}

func (t *trace) decode(packets []packet) (events []event) {
	type stream struct {
		conn    int
		request bool
	}
	type call struct {
		conn          int
		correlationID int32
	}
	unread := map[stream][]byte{}
	raft := map[int]bool{}
	asked := map[call]kmsg.Request{}
	note := func(p packet, text string) {
		events = append(events, event{p.sent, fmt.Sprintf("wire %d>%d #%d due %.4f %s",
			p.route.from, p.route.to, p.conn, p.due.Sub(t.start).Seconds(), text)})
	}
	for _, p := range packets {
		s := stream{p.conn, p.route.from == p.route.dialer}
		b := append(unread[s], p.data...)
		raft[p.conn] = raft[p.conn] || b[0] == raftMagic || b[0] == tlsMagic
		if raft[p.conn] {
			note(p, fmt.Sprintf("stream %.100q", p.data))
			continue
		}
		for len(b) >= 8 && len(b)-4 >= int(binary.BigEndian.Uint32(b)) {
			frame := b[4 : 4+binary.BigEndian.Uint32(b)]
			b = b[4+len(frame):]
			var message any
			first := int32(binary.BigEndian.Uint32(frame))
			if s.request {
				h, body, _ := protocol.ParseRequestHeader(frame)
				req, _ := protocol.ParseRequest(h, body)
				asked[call{p.conn, h.CorrelationID}] = req
				message = req
			} else if req := asked[call{p.conn, first}]; req != nil {
				resp := req.ResponseKind()
				resp.ReadFrom(frame[len(protocol.AppendResponseHeader(nil, 0, resp)):])
				message = resp
			}
			name := strings.TrimPrefix(fmt.Sprintf("%T ", message), "*kmsg.")
			note(p, name+brief(reflect.ValueOf(message)))
		}
		unread[s] = b
	}
	return events
}

// brief formats a message without its zero fields.
func brief(v reflect.Value) string {
	var parts []string
	v = reflect.Indirect(v)
	switch v.Kind() {
	case reflect.Invalid:
		return "nil"
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !value.IsZero() {
				parts = append(parts, field.Name+":"+brief(value))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Array:
		return fmt.Sprintf("%.3x", v.Interface())
	case reflect.Slice:
		if data, ok := v.Interface().([]byte); ok {
			for _, b := range splitBatches(data) {
				parts = append(parts, describeBatch(b))
			}
			return fmt.Sprintf("%dB%v", len(data), parts)
		}
		for i := range v.Len() {
			parts = append(parts, brief(v.Index(i)))
		}
		return fmt.Sprint(parts)
	}
	return fmt.Sprint(v.Interface())
}

func describeBatch(b protocol.Batch) string {
	h := b.Header()
	return fmt.Sprintf("(%d-%d epoch %d producer %d/%d sequence %d)", h.BaseOffset, h.LastOffset(),
		h.LeaderEpoch, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
}

// splitBatches returns the complete batches at the start of data.
func splitBatches(data []byte) (batches []protocol.Batch) {
	for {
		b, rest, err := protocol.SplitBatch(data)
		if err != nil {
			return batches
		}
		batches = append(batches, b)
		data = rest
	}
}
