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

	// These limits count a decoder's processor time, so a busy machine takes the same schemas as an
	// idle machine.
	stepLimit = 1500 * time.Millisecond // for one schema, key or value
	pageLimit = 1800 * time.Millisecond // for all that one caller waits for

	waitLimit   = 20 * time.Second // ends the wait for a decoder that gets no processor
	idleTimeout = time.Minute      // ends a decoder
)

var errBusy = errors.New("there was no time left to decode this; try again")

// A pool runs jobs in decoder processes, which it starts on demand. A nil pool runs them in this
// process.
type pool struct {
	arg    string
	memory func() uint64
	step   time.Duration
	page   time.Duration
	wait   time.Duration
	ended  *prometheus.CounterVec
	slots  chan struct{} // has an element for each decoder in use; callers wait when it is full

	mu     sync.Mutex
	idle   []*process // the most recently used process is last
	closed bool
}

func newPool(arg string) *pool {
	return &pool{
		arg: arg, step: stepLimit, page: pageLimit, wait: waitLimit,
		slots: make(chan struct{}, maxDecoders),
		memory: sync.OnceValue(func() uint64 {
			return uint64(min(max(cgroup.MemoryLimit(os.DirFS("/"))/8, minMemory), maxMemory))
		}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "oncelog_console_decoders_ended_total",
			Help: "Decoder processes killed by a schema or record: memory, time or crash.",
		}, []string{"reason"}),
	}
}

// An allowance is the time that one caller has left. It is owned by one goroutine.
type allowance struct {
	processor time.Duration
	deadline  time.Time
}

// allow returns the allowance of a caller that starts now.
func (p *pool) allow() *allowance {
	if p == nil {
		return &allowance{pageLimit, time.Now().Add(waitLimit)}
	}
	return &allowance{p.page, time.Now().Add(p.wait)}
}

// summarize compiles a bundle.
func (p *pool) summarize(ctx context.Context, left *allowance, b *bundle) (summary, error) {
	if p == nil {
		return b.local().summary, nil
	}
	s, _, err := p.attempt(ctx, left, b, nil)
	return s, err
}

// run calls done for each job in turn. Its error reports an invalid schema or an exceeded limit.
func (p *pool) run(
	ctx context.Context, left *allowance, b *bundle, jobs []job, done func(int, outcome, error),
) {
	for next := 0; next < len(jobs); {
		var s summary
		var outcomes []outcome
		var err error
		if p != nil {
			s, outcomes, err = p.attempt(ctx, left, b, jobs[next:])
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
	ctx context.Context, left *allowance, b *bundle, jobs []job,
) (summary, []outcome, error) {
	if err := b.exceeded.Load(); err != nil && time.Since(err.at) < idleTimeout {
		return summary{}, nil, err
	}
	ctx, cancel := context.WithDeadline(ctx, left.deadline)
	defer cancel()
	if ctx.Err() != nil || left.processor <= 0 {
		return summary{}, nil, errBusy
	}
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return summary{}, nil, errBusy
	}
	c, err := p.send(left, b, jobs)
	if err != nil {
		return summary{}, nil, err
	}
	r, err := receive[reply](p, c, left)
	if err != nil {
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
		outcomes[i], err = receive[outcome](p, c, left)
		if err != nil {
			return r.Summary, outcomes[:i], err
		}
	}
	p.release(c)
	return r.Summary, outcomes, nil
}

// send passes the jobs to an idle decoder, or else to a new one.
func (p *pool) send(left *allowance, b *bundle, jobs []job) (*process, error) {
	for {
		c := p.take(nil)
		err := error(nil)
		if c == nil {
			c, err = start(p.arg)
			if err != nil {
				return nil, fmt.Errorf("cannot start the decoder process: %w", err)
			}
		}
		req := request{
			Bundle: b.digest, Jobs: jobs, MemoryLimit: p.memory(),
			StepLimit: p.step, TimeLimit: left.processor,
		}
		if !c.bundles[b.digest] || jobs == nil {
			req.Documents = b.documents
		}
		c.in.SetWriteDeadline(left.deadline)
		err = c.requests.send(req)
		if !errors.Is(err, syscall.EPIPE) || len(c.bundles) == 0 {
			return c, nil // receive reports a failure
		}
		c.end() // The process was killed while it was idle.
	}
}

// receive reads the result of the next step, and deducts its time. After an error the decoder has
// ended.
func receive[T any](p *pool, c *process, left *allowance) (T, error) {
	var a answer[T]
	c.out.SetReadDeadline(left.deadline)
	if err := c.replies.Decode(&a); err != nil {
		return a.Result, p.explainEnd(c, left)
	}
	c.charge(left, a.Used)
	return a.Result, nil
}

// explainEnd ends a decoder that has not answered, and returns the reason.
func (p *pool) explainEnd(c *process, left *allowance) error {
	limit := &limitError{at: time.Now()}
	state := c.end()
	if state != nil {
		c.charge(left, state.UserTime()+state.SystemTime())
	}
	switch code := state.ExitCode(); {
	case code == exitMemory:
		limit.reason = "memory"
		limit.text = fmt.Sprintf("decoding needs more than %d MiB of memory", p.memory()>>20)
	case code == exitStep:
		limit.reason = "time"
		limit.text = fmt.Sprintf("decoding takes more than %v of processor time", p.step)
	case code == exitTime, !limit.at.Before(left.deadline): // The schema may not be at fault.
		left.processor = 0
		return errBusy
	default: // The codec hides the cause.
		limit.reason = "crash"
		limit.text = fmt.Sprintf("the decoder failed (%v); it may have lacked memory", state)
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
	used     time.Duration   // the processor time that callers were charged for
}

// charge deducts what the decoder has used since the last call, given its total processor time.
func (c *process) charge(left *allowance, total time.Duration) {
	left.processor -= max(total-c.used, 0)
	c.used = total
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
