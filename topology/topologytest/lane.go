package topologytest

import (
	"context"
	"slices"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// maxFaults bounds the faults between two commits of a lane, so that long retries reach their end.
const maxFaults = 3

// maxOutsideFailures ends the retries of an Outside stage, which have no limit in production.
const maxOutsideFailures = 1000

// A simulatedLane is one lane and the two processes that compete for it.
type simulatedLane struct {
	broker     *broker
	stage      *lane.Stage
	partition  int32
	input, log *partition

	epoch    int // of the last claim
	faults   int // since the last confirmed commit
	failures int // of the commit function, since then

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
			owner: new(process), zombie: new(process),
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

func (l *simulatedLane) idle() bool {
	return l.owner.session != nil && l.owner.session.Progress().Next == l.input.end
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
		return err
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
			p.runAttempt(ctx, l.broker.rand.IntN(len(p.attempts)))
			return nil
		case action == 2 && p.prepared != nil:
			return l.commit(ctx, p)
		case action == 2 && p.session.Ready():
			p.session.Audit = l.broker.oneIn(3)
			p.prepared, err = p.session.Prepare(ctx)
			return err
		}
	}
	return nil
}

func (p *process) runAttempt(ctx context.Context, i int) {
	result, err := p.attempts[i].Run(ctx)
	p.attempts[i] = p.session.Finish(p.attempts[i], result, err)
	if p.attempts[i] == nil {
		p.attempts = slices.Delete(p.attempts, i, i+1)
	}
}

func (l *simulatedLane) commit(ctx context.Context, p *process) error {
	tx := p.prepared
	p.prepared = nil
	if tx.Out == nil {
		l.failures++
		if l.stage.Outside && l.failures >= maxOutsideFailures {
			return lane.Fatalf("commit keeps failing, and Run would retry forever: %w", tx.Failure)
		}
		return nil
	}
	last, err := p.transport.Commit(ctx, tx.Out)
	if err == nil {
		l.faults = 0
		l.failures = 0
	}
	return p.session.Committed(tx, last, err)
}
