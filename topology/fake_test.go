package topology

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"oncelog/topology/internal/lane"
)

// fakeTransport is the one partition of each topic of the stage "app-count", in memory.
type fakeTransport struct {
	// Set before a worker starts.
	delay   func() // runs before each commit, but for the one with which a new lane starts
	onClaim func() error
	cluster string
	aborts  bool // a claim is aborted without an error

	mu         sync.Mutex // guards the fields below
	input, log []lane.Record
	inputStart int64
	inputEnd   int64
	epochEnds  []int64 // of the input
	logEnd     int64
	written    []string // the messages of each transaction but the claims, one per line
	nowMillis  int64    // the timestamp of new input
	locateErr  error
	arrived    chan struct{}
}

func newFakeTransport() *fakeTransport {
	return &fakeTransport{arrived: make(chan struct{}, 1), onClaim: func() error { return nil }}
}

func (f *fakeTransport) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// send is like site.send. A dot stands for a transaction marker.
func (f *fakeTransport) send(words string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for word := range strings.FieldsSeq(words) {
		r := lane.Record{Key: []byte(word), Value: []byte(word), Offset: f.inputEnd}
		r.TimeMillis = f.nowMillis
		r.Epoch = int32(len(f.epochEnds))
		if word[0] == '-' {
			r.Key = r.Key[1:]
			r.Value = nil
		}
		f.inputEnd++
		if word != "." {
			f.input = append(f.input, r)
		}
	}
	select {
	case f.arrived <- struct{}{}:
	default:
	}
}

func (f *fakeTransport) appendLog(key, value []byte, headers lane.Headers) int64 {
	r := lane.Record{Key: bytes.Clone(key), Value: bytes.Clone(value), Offset: f.logEnd}
	r.Headers = headers
	f.log = append(f.log, r)
	f.logEnd++
	return r.Offset
}

func (f *fakeTransport) Claim(context.Context) (lane.Claim, error) {
	if err := f.onClaim(); err != nil {
		return lane.Claim{}, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	offset := f.appendLog([]byte(lane.ClaimKey), []byte("test"), "")
	if f.aborts {
		f.log = f.log[:len(f.log)-1]
	}
	return lane.Claim{Offset: offset, LogID: "L", InputID: "I", ClusterID: f.cluster, Lanes: 1,
		NowMillis: 9}, nil
}

func chunkOf(records []lane.Record, from, end int64, limit int) lane.Chunk {
	chunk := lane.Chunk{Next: end, End: end}
	for _, r := range records {
		if len(chunk.Records) == limit {
			chunk.Next = r.Offset
			break
		}
		if r.Offset >= from {
			chunk.Records = append(chunk.Records, r)
		}
	}
	return chunk
}

func (f *fakeTransport) ReadLog(_ context.Context, from int64) (lane.Chunk, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from >= f.logEnd {
		return lane.Chunk{}, errors.New("the read would block")
	}
	return chunkOf(f.log, from, f.logEnd, 10_000), nil
}

func (f *fakeTransport) ReadInput(ctx context.Context, from int64, limit int) (lane.Chunk, error) {
	for {
		f.mu.Lock()
		chunk := chunkOf(f.input, from, f.inputEnd, limit)
		f.mu.Unlock()
		if chunk.Next > from {
			return chunk, nil
		}
		select {
		case <-f.arrived:
		case <-ctx.Done():
			return lane.Chunk{}, ctx.Err()
		}
	}
}

func (f *fakeTransport) Commit(_ context.Context, out *lane.Outbox) (last int64, _ error) {
	if f.delay != nil && len(f.written) > 0 { // only this method changes it
		f.delay()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var text strings.Builder
	for m := range out.All {
		if m.Topic == "app-count" {
			last = f.appendLog(m.Key, m.Value, m.Headers)
		}
		if m.Value == nil {
			m.Value = []byte("<tombstone>")
		}
		fmt.Fprintf(&text, "%s %q %.200s", m.Topic, m.Key, m.Value)
		for key, value := range m.Headers.All {
			fmt.Fprintf(&text, " [%s %s]", key, value)
		}
		text.WriteByte('\n')
	}
	f.written = append(f.written, text.String())
	return last, nil
}

func (f *fakeTransport) Locate(_ context.Context, timeMillis int64) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if timeMillis == lane.Oldest {
		return f.inputStart, nil
	}
	return f.inputEnd, f.locateErr
}

func (f *fakeTransport) EpochEnd(_ context.Context, epoch int32) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append(slices.Clip(f.epochEnds), f.inputEnd)[epoch], nil
}

func (f *fakeTransport) FirstProgress(context.Context) (lane.Record, error) {
	return lane.Record{}, nil
}

func (f *fakeTransport) Close() {}
