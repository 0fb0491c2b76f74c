package schema

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// A request is sent to a decoder process, which responds with a reply and then one outcome per job.
// So the library can identify the step that killed a decoder.
type request struct {
	Bundle      digest
	Documents   []document // left out if the decoder has the bundle
	Jobs        []job
	MemoryLimit uint64
	TimeLimit   time.Duration
}

type reply struct {
	Summary summary // only Problem if the decoder had the bundle
	Evicted bool    // the decoder has evicted all other bundles
}

// wire is MessagePack, which the binary has for raft.
var wire = &codec.MsgpackHandle{WriteExt: true}

// A sender writes each value in one call.
type sender struct {
	w       io.Writer
	encoder *codec.Encoder
}

func newSender(w io.Writer) sender { return sender{w, codec.NewEncoderBytes(new([]byte), wire)} }

func (s sender) send(value any) error {
	var data []byte
	s.encoder.ResetBytes(&data)
	if err := s.encoder.Encode(value); err != nil {
		return err
	}
	_, err := s.w.Write(data)
	return err
}

// The exit codes of a decoder at its limits.
const (
	exitMemory = 10
	exitTime   = 11
)

// ServeDecoder is the main function of a decoder process; see [Options.DecoderArg]. It returns
// when in ends. It exits the process if a request takes too much memory.
func ServeDecoder(in io.Reader, out io.Writer) error {
	os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // Linux kills it before the broker
	debug.SetGCPercent(400)                                     // the memory limit bounds the heap
	answers := &lockedWriter{w: bufio.NewWriterSize(out, 64<<10)}
	requests := codec.NewDecoder(bufio.NewReader(in), wire)
	replies := newSender(answers)
	d := decoder{bundles: map[digest]*compiled{}, documents: map[digest]*parsed{}}
	for {
		var req request
		err := requests.Decode(&req)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		stop := watch(req, answers)
		c, r := d.load(req)
		err = replies.send(r)
		for i := 0; i < len(req.Jobs) && err == nil; i++ {
			err = replies.send(c.run(req.Jobs[i]))
		}
		stop()
		err = cmp.Or(err, answers.flush())
		if err != nil {
			return err
		}
	}
}

// A lockedWriter collects the answers, so that a quick request takes one write.
type lockedWriter struct {
	mu sync.Mutex
	w  *bufio.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

func (l *lockedWriter) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Flush()
}

// A decoder caches what a process has compiled.
type decoder struct {
	bundles   map[digest]*compiled
	documents map[digest]*parsed
}

func (d decoder) load(req request) (c *compiled, r reply) {
	c = d.bundles[req.Bundle]
	if c != nil && req.Documents == nil {
		return c, reply{Summary: summary{Problem: c.Problem}}
	}
	full := func() bool { return readBytes("/gc/heap/live:bytes") > req.MemoryLimit/4 }
	if full() {
		runtime.GC() // The last collection may have run in the middle of a request.
		r.Evicted = full()
		if r.Evicted {
			clear(d.bundles)
			clear(d.documents)
			runtime.GC()
		}
	}
	c = compile(req.Documents, d.documents)
	d.bundles[req.Bundle] = c
	r.Summary = c.summary
	return c, r
}

// watch exits the process once it has more memory than the limit. The runtime counts an allocation
// before its pages are touched, so even a huge one is seen in time. The library enforces the time
// limit; the limit here ends a decoder that has outlived its broker.
func watch(req request, answers *lockedWriter) (stop func()) {
	debug.SetMemoryLimit(int64(req.MemoryLimit) * 3 / 4) // so that garbage is not what exceeds it
	const interval = 5 * time.Millisecond
	done := make(chan struct{})
	start := time.Now()
	go func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			answers.flush()
			total := readBytes("/memory/classes/total:bytes")
			if total-readBytes("/memory/classes/heap/released:bytes") > req.MemoryLimit {
				os.Exit(exitMemory)
			} else if time.Since(start) > req.TimeLimit {
				os.Exit(exitTime)
			}
		}
	}()
	return func() { close(done) }
}

func readBytes(metric string) uint64 {
	sample := []metrics.Sample{{Name: metric}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
