package topologytest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// maxFaults bounds the faults between two commits of a lane, so that long retries reach their end.
const maxFaults = 3

// maxFailures ends those retries that have no limit in production.
const maxFailures = 1000

// A simulatedLane is one lane and the two processes that compete for it.
type simulatedLane struct {
	broker     *broker
	stage      *lane.Stage
	partition  int32
	input, log *partition

	epoch    int // of the last claim
	faults   int // since the last confirmed commit
	failures int // of the stage's functions, since then

	active  time.Time // when the lane has last had input
	counted int       // the records of the input at that time
	probed  bool      // the lane is idle, and has yet to say so

	// The owner claims the lane again after a failure. The zombie is the previous owner, which
	// continues until its session fails.
	owner, zombie *process
}

// A process is the state of a lane in one process.
type process struct {
	table     table.Memory
	transport *transport
	session   *lane.Session // nil between sessions
	attempts  []*lane.Attempt
	prepared  *lane.Transaction
}

func (b *broker) newLanes(stage *lane.Stage) (lanes []*simulatedLane) {
	inputs := b.topic(stage.Input, defaultPartitions)
	logs := b.topic(stage.Log, len(inputs))
	for i, input := range inputs[:min(len(inputs), len(logs))] {
		input.isInput = true
		lanes = append(lanes, &simulatedLane{
			broker: b, stage: stage, partition: int32(i), input: input, log: logs[i],
			owner: new(process), zombie: new(process), active: b.clock,
		})
	}
	return lanes
}

// fault reports whether to inject a fault that has a probability of 1/n.
func (l *simulatedLane) fault(n int) bool {
	if l.faults >= maxFaults || !l.broker.oneIn(n) {
		return false
	}
	l.faults++
	return true
}

// idle reports whether the lane has nothing to do.
func (l *simulatedLane) idle() bool {
	s := l.owner.session
	if s == nil || s.Progress().Next != l.input.end || l.owner.prepared != nil {
		return false
	}
	return !l.ready(l.owner)
}

func (l *simulatedLane) ready(p *process) bool {
	p.session.NowMillis = l.broker.clock.UnixMilli()
	if _, drained := p.session.Drained(); drained && l.probed && p == l.owner &&
		p.session.Progress().Next == l.input.end {
		p.session.NoteQuiet(l.broker.clock.Sub(l.active))
	}
	return p.session.Ready()
}

// probe does what a process does at intervals, and reports whether the input is idle.
func (l *simulatedLane) probe() bool {
	if l.counted != len(l.input.records) {
		l.counted = len(l.input.records)
		l.active = l.broker.clock
	}
	l.probed = l.stage.MayIdle() && l.broker.clock.Sub(l.active) >= l.stage.Idle
	return l.probed
}

// step takes one step in one of the processes. It returns only fatal errors.
func (l *simulatedLane) step(ctx context.Context) error {
	if l.fault(40) {
		l.disrupt()
	}
	p := l.owner
	if l.zombie.session != nil && l.broker.oneIn(4) {
		p = l.zombie
	}
	if err := l.advance(ctx, p); err != nil {
		p.endSession()
		if lane.IsFatal(err) {
			return err
		}
	}
	return nil
}

func (l *simulatedLane) disrupt() {
	switch l.broker.rand.IntN(4) {
	case 0: // a connection fails
	case 1: // the process is killed
		l.owner.table.Reset()
	default: // the lane moves, and the old owner does not notice
		l.owner, l.zombie = l.zombie, l.owner
	}
	l.owner.endSession()
	if !l.log.isInput && l.broker.oneIn(2) {
		l.log.compact()
	}
}

func (p *process) endSession() {
	p.session = nil
	p.attempts = nil
	p.prepared = nil
}

func (l *simulatedLane) advance(ctx context.Context, p *process) (err error) {
	if p.session == nil {
		p.transport = &transport{lane: l}
		p.session, err = lane.Open(ctx, l.stage, l.partition, &p.table, p.transport)
		if err == nil {
			p.session.Simulated = true
		}
		return l.countFailure(err)
	}
	if attempt, err := p.session.Cut(); attempt != nil || err != nil {
		p.attempts = append(p.attempts, attempt)
		return err
	}
	from, hasSlot := p.session.NextRead()
	// Take the first possible action, starting at a random one.
	start := l.broker.rand.IntN(3)
	for i := 0; i < 3; i++ {
		switch action := (start + i) % 3; {
		case action == 0 && hasSlot && from < l.input.end:
			return p.session.Feed(p.transport.ReadInput(ctx, from, l.stage.Records))
		case action == 1 && len(p.attempts) > 0:
			err := p.runAttempt(ctx, l.broker.rand.IntN(len(p.attempts)))
			if errors.Is(err, lane.ErrRetry) {
				return l.keepsFailing("process", err)
			}
			return nil
		case action == 2 && p.prepared != nil:
			return l.commit(ctx, p)
		case action == 2 && l.ready(p):
			p.session.Audit = l.broker.oneIn(3)
			p.prepared, err = p.session.Prepare(ctx)
			return err
		}
	}
	return nil
}

// countFailure returns the error of a claim, or a fatal one if that recurs forever.
func (l *simulatedLane) countFailure(err error) error {
	if err == nil || lane.IsFatal(err) {
		return err
	}
	return cmp.Or(l.keepsFailing("the claim", err), err)
}

func (l *simulatedLane) keepsFailing(what string, err error) error {
	l.failures++
	if l.failures < maxFailures {
		return nil
	}
	return lane.Fatalf("%s keeps failing, and Run would retry forever: %w", what, err)
}

func (p *process) runAttempt(ctx context.Context, i int) error {
	result, err := p.attempts[i].Run(ctx)
	p.attempts[i] = p.session.Finish(p.attempts[i], result, err)
	if p.attempts[i] == nil {
		p.attempts = slices.Delete(p.attempts, i, i+1)
	}
	return err
}

func (l *simulatedLane) commit(ctx context.Context, p *process) error {
	tx := p.prepared
	p.prepared = nil
	if tx.Out == nil {
		if l.stage.Outside || errors.Is(tx.Failure, lane.ErrRetry) {
			return l.keepsFailing("commit", tx.Failure)
		}
		return nil
	}
	last, err := p.transport.Commit(ctx, tx.Out)
	if err == nil {
		l.faults = 0
		l.failures = 0
		l.probed = l.probed && !tx.Idle
	}
	return p.session.Committed(tx, last, err)
}
