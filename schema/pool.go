package schema

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/cgroup"
)

const (
	maxDecoders = 2
	// The memory of a decoder is an eighth of the container's, within these bounds.
	minMemory = 64 << 20
	maxMemory = 256 << 20

	stepLimit   = 1500 * time.Millisecond // for one schema, key or value
	pageLimit   = 1800 * time.Millisecond // for all that one caller waits for
	idleTimeout = time.Minute             // ends a decoder
)

var errBusy = errors.New("there was no time left to decode this; try again")

// A pool runs jobs in decoder processes, which it starts on demand. A nil pool runs them in this
// process.
type pool struct {
	arg    string
	memory func() uint64
	step   time.Duration
	page   time.Duration
	ended  *prometheus.CounterVec
	slots  chan struct{} // has an element for each decoder in use; callers wait when it is full

	mu     sync.Mutex
	idle   []*process // the most recently used process is last
	closed bool
}

func newPool(arg string) *pool {
	return &pool{
		arg: arg, step: stepLimit, page: pageLimit, slots: make(chan struct{}, maxDecoders),
		memory: sync.OnceValue(func() uint64 {
			return uint64(min(max(cgroup.MemoryLimit(os.DirFS("/"))/8, minMemory), maxMemory))
		}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "oncelog_console_decoders_ended_total",
			Help: "Decoder processes killed by a schema or record: memory, time or crash.",
		}, []string{"reason"}),
	}
}

// deadline returns the end of the time for a caller that starts now.
func (p *pool) deadline() time.Time {
	if p == nil {
		return time.Now().Add(pageLimit)
	}
	return time.Now().Add(p.page)
}

// summarize compiles a bundle.
func (p *pool) summarize(ctx context.Context, deadline time.Time, b *bundle) (summary, error) {
	if p == nil {
		return b.local().summary, nil
	}
	s, _, err := p.attempt(ctx, deadline, b, nil)
	return s, err
}

// run calls done for each job in turn. Its error reports an invalid schema or an exceeded limit.
func (p *pool) run(
	ctx context.Context, deadline time.Time, b *bundle, jobs []job, done func(int, outcome, error),
) {
	for next := 0; next < len(jobs); {
		var s summary
		var outcomes []outcome
		var err error
		if p != nil {
			s, outcomes, err = p.attempt(ctx, deadline, b, jobs[next:])
		} else {
			s = b.local().summary
			outcomes = []outcome{b.local().run(jobs[next])}
		}
		for _, o := range outcomes {
			if s.Problem != "" && jobs[next].Message == "" {
				done(next, outcome{}, errors.New(s.Problem))
			} else {
				done(next, o, nil)
			}
			next++
		}
		if err != nil {
			done(next, outcome{}, err)
			next++
		}
	}
}

// attempt returns the outcomes up to the first job that fails with an error.
func (p *pool) attempt(
	ctx context.Context, deadline time.Time, b *bundle, jobs []job,
) (summary, []outcome, error) {
	if err := b.exceeded.Load(); err != nil && time.Since(err.at) < idleTimeout {
		return summary{}, nil, err
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if ctx.Err() != nil {
		return summary{}, nil, errBusy
	}
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return summary{}, nil, errBusy
	}
	c, err := p.send(deadline, b, jobs)
	if err != nil {
		return summary{}, nil, err
	}
	var r reply
	if err := p.receive(c, deadline, &r); err != nil {
		if limit, ok := errors.AsType[*limitError](err); ok {
			b.exceeded.Store(limit)
		}
		return summary{}, nil, err
	}
	if r.Evicted {
		clear(c.bundles)
	}
	c.bundles[b.digest] = true
	outcomes := make([]outcome, len(jobs))
	for i := range jobs {
		if err := p.receive(c, deadline, &outcomes[i]); err != nil {
			return r.Summary, outcomes[:i], err
		}
	}
	p.release(c)
	return r.Summary, outcomes, nil
}

// send passes the jobs to an idle decoder, or else to a new one.
func (p *pool) send(deadline time.Time, b *bundle, jobs []job) (*process, error) {
	for {
		c := p.take(nil)
		err := error(nil)
		if c == nil {
			c, err = start(p.arg)
			if err != nil {
				return nil, fmt.Errorf("cannot start the decoder process: %w", err)
			}
		}
		req := request{Bundle: b.digest, Jobs: jobs, MemoryLimit: p.memory(), TimeLimit: 2 * p.page}
		if !c.bundles[b.digest] || jobs == nil {
			req.Documents = b.documents
		}
		c.in.SetWriteDeadline(deadline)
		err = c.requests.send(req)
		if !errors.Is(err, syscall.EPIPE) || len(c.bundles) == 0 {
			return c, nil // receive reports a failure
		}
		c.end() // The process was killed while it was idle.
	}
}

// receive reads the result of the next step. After an error the decoder has ended.
func (p *pool) receive(c *process, deadline time.Time, result any) error {
	wait := min(p.step, time.Until(deadline))
	until := time.Now().Add(wait)
	c.out.SetReadDeadline(until)
	err := c.replies.Decode(result)
	if err == nil {
		return nil
	}
	limit := &limitError{at: time.Now()}
	switch state := c.end(); {
	case state.ExitCode() == exitMemory:
		limit.reason = "memory"
		limit.text = fmt.Sprintf("decoding needs more than %d MiB of memory", p.memory()>>20)
	case limit.at.Before(until): // the codec hides the cause
		limit.reason = "crash"
		limit.text = fmt.Sprintf("the decoder failed (%v); it may have lacked memory", state)
	case wait < p.step:
		return errBusy
	default:
		limit.reason = "time"
		limit.text = fmt.Sprintf("decoding takes more than %v", p.step)
	}
	p.ended.WithLabelValues(limit.reason).Inc()
	return limit
}

// take removes a decoder from the idle ones: c, or the last if c is nil. It returns nil if there
// is none.
func (p *pool) take(c *process) *process {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(p.idle) - 1
	if c != nil {
		i = slices.Index(p.idle, c)
	}
	if i < 0 {
		return nil
	}
	c = p.idle[i]
	p.idle = slices.Delete(p.idle, i, i+1)
	c.timer.Stop()
	return c
}

func (p *pool) release(c *process) {
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.idle = append(p.idle, c)
		c.timer = time.AfterFunc(idleTimeout, func() {
			if p.take(c) != nil {
				c.end()
			}
		})
	}
	p.mu.Unlock()
	if closed {
		c.end()
	}
}

// close ends the idle decoders. Those in use end when they are released.
func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for c := p.take(nil); c != nil; c = p.take(nil) {
		c.end()
	}
}

// A process is the library's end of a decoder. It is owned by the goroutine that took it.
type process struct {
	cmd      *exec.Cmd
	in, out  *os.File // the decoder's standard input and output
	requests sender
	replies  *codec.Decoder
	bundles  map[digest]bool // the bundles that the decoder has
	timer    *time.Timer     // runs while it is idle
}

func start(arg string) (_ *process, err error) {
	// On Linux this is the running version, even after an upgrade has replaced the file.
	self := "/proc/self/exe"
	if _, err := os.Stat(self); err != nil {
		self, err = os.Executable()
		if err != nil {
			return nil, err
		}
	}
	c := &process{bundles: map[digest]bool{}, cmd: &exec.Cmd{
		Path: self, Args: []string{"oncelog", arg},
		// The process gets none of the broker's environment variables, which may be secret. The
		// watchdog needs a thread.
		Env: []string{fmt.Sprint("GOMAXPROCS=", min(max(runtime.GOMAXPROCS(0), 2), 4))},
	}}
	stdin, in, inErr := os.Pipe()
	out, stdout, outErr := os.Pipe()
	defer stdin.Close()
	defer stdout.Close()
	c.cmd.Stdin = stdin
	c.cmd.Stdout = stdout
	c.in = in
	c.out = out
	err = errors.Join(inErr, outErr)
	if err == nil {
		err = c.cmd.Start()
	}
	if err != nil {
		in.Close()
		out.Close()
		return nil, err
	}
	c.requests = newSender(in)
	c.replies = codec.NewDecoder(bufio.NewReader(out), wire)
	return c, nil
}

func (c *process) end() *os.ProcessState {
	c.cmd.Process.Kill()
	c.in.Close()
	c.out.Close()
	c.cmd.Wait()
	return c.cmd.ProcessState
}
