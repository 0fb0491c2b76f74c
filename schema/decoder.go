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
	"sync/atomic"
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
	StepLimit   time.Duration // of processor time, for the bundle and for each job
	TimeLimit   time.Duration // of processor time, for all steps
}

// An answer is the result of one step.
type answer[T any] struct {
	Result T
	Used   time.Duration // the decoder's processor time since it has started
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
	exitStep   = 11
	exitTime   = 12
)

// ServeDecoder is the main function of a decoder process; see [Options.DecoderArg]. It returns
// when in ends. It exits the process if a request takes too much memory or processor time.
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
		endStep, stop := watch(req, answers)
		c, r := d.load(req)
		err = replies.send(answer[reply]{r, endStep()})
		for i := 0; i < len(req.Jobs) && err == nil; i++ {
			o := c.run(req.Jobs[i])
			err = replies.send(answer[outcome]{o, endStep()})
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

// watch exits the process once it exceeds a limit of the request. The runtime counts an allocation
// before its pages are touched, so even a huge one is seen in time. endStep begins the next step,
// and returns the processor time.
func watch(req request, answers *lockedWriter) (endStep func() time.Duration, stop func()) {
	debug.SetMemoryLimit(int64(req.MemoryLimit) * 3 / 4) // so that garbage is not what exceeds it
	const interval = 5 * time.Millisecond
	done := make(chan struct{})
	start := processorTime()
	var stepStart atomic.Int64
	stepStart.Store(int64(start))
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
			switch now := processorTime(); {
			case total-readBytes("/memory/classes/heap/released:bytes") > req.MemoryLimit:
				os.Exit(exitMemory)
			case now-time.Duration(stepStart.Load()) > req.StepLimit:
				os.Exit(exitStep)
			case now-start > req.TimeLimit:
				os.Exit(exitTime)
			}
		}
	}()
	endStep = func() time.Duration {
		now := processorTime()
		stepStart.Store(int64(now))
		return now
	}
	return endStep, func() { close(done) }
}

func readBytes(metric string) uint64 {
	sample := []metrics.Sample{{Name: metric}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
