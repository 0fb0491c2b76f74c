package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	probeTopic   = "probe"
	probeHost    = 200
	probeTimeout = 5 * time.Second // of one attempt
)

// A probe measures when a cluster makes progress. It starts attempts at a fixed rate and on new
// connections, so that a request at a silent node delays no other.
type probe struct {
	*sim
	stack        *stack
	coordinators int32         // the partitions of __transaction_state
	interval     time.Duration // between attempts
	ids          int           // transactional ids used
}

// An outage tracks the attempts of one kind since a fault began.
type outage struct {
	what    string
	maxGap  time.Duration // between two successes; a longer gap prolongs the outage
	attempt func(ctx context.Context, via int, id string) error

	mu          sync.Mutex
	latest      time.Time     // of a success
	lasted      time.Duration // until the first success, or the end of the last gap
	lastFailure error
}

func (s *sim) newProbe(coordinators int32, interval time.Duration) *probe {
	p := &probe{sim: s, coordinators: coordinators, interval: interval}
	p.stack = s.net.boot(probeHost)
	s.eventually("the probe's topic is created", func() error {
		return s.createTopic(probeTopic, s.firstBroker())
	})
	for i := range coordinators {
		s.eventually("a transaction of the probe commits", func() error {
			ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
			defer cancel()
			return p.commit(ctx, s.firstBroker(), p.newID(i))
		})
	}
	return p
}

// newID returns an unused transactional id that belongs to a partition of __transaction_state.
func (p *probe) newID(coordinator int32) string {
	for {
		p.ids++
		id := fmt.Sprint("probe-", p.ids)
		if protocol.CoordinatorPartition(id, p.coordinators) == coordinator {
			return id
		}
	}
}

// watch probes for d, with the metadata of the nodes other than faulty. It describes after how long
// every partition took writes and every coordinator committed without further gaps, which must be
// within goal.
func (p *probe) watch(faulty *node, d, goal time.Duration) (string, error) {
	var outages []*outage
	gap := max(time.Second, goal/2)
	for i := range p.coordinators {
		outages = append(outages,
			&outage{what: fmt.Sprint("coordinator ", i), maxGap: gap, attempt: p.commit})
	}
	for i := range int32(partitions) {
		outages = append(outages, &outage{what: fmt.Sprint("partition ", i), maxGap: gap,
			attempt: func(ctx context.Context, via int, _ string) error {
				return p.write(ctx, via, topicPartition{probeTopic, i}, nil)
			}})
	}
	ctx, cancel := context.WithTimeout(p.ctx, d)
	defer cancel()
	var attempts sync.WaitGroup
	began := time.Now()
	via := faulty
	for interval := p.interval; ctx.Err() == nil; sleep(ctx, interval) {
		via = p.next(via)
		if via == faulty {
			via = p.next(via)
		}
		for i, o := range outages {
			via := via.id
			id := p.newID(int32(i) % p.coordinators)
			attempts.Go(func() { o.try(ctx, began, via, id) })
		}
		if time.Since(began) > networkGoal {
			interval = max(interval, gap/4)
		}
	}
	attempts.Wait()
	var writes, commits time.Duration
	for i, o := range outages {
		if time.Since(o.latest) > o.maxGap {
			return "", fmt.Errorf("%s is stalled after %v: %v", o.what, d, o.lastFailure)
		}
		if i < int(p.coordinators) {
			commits = max(commits, o.lasted)
		} else {
			writes = max(writes, o.lasted)
		}
	}
	result := fmt.Sprintf("writes after %.2f s, commits after %.2f s, goal %.1f s",
		writes.Seconds(), commits.Seconds(), goal.Seconds())
	if max(writes, commits) > goal {
		return "", errors.New(result)
	}
	return result, nil
}

func (o *outage) try(watch context.Context, began time.Time, via int, id string) {
	ctx, cancel := context.WithTimeout(watch, probeTimeout)
	defer cancel()
	err := o.attempt(ctx, via, id)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		if time.Since(o.latest) > o.maxGap {
			o.lasted = time.Since(began)
		}
		o.latest = time.Now()
	} else if o.lastFailure == nil || watch.Err() == nil {
		o.lastFailure = err
	}
}

// A producer identifies a transaction.
type producer struct {
	name  string
	id    int64
	epoch int16
}

// write appends a record with acks=all at the leader that node via reports.
func (p *probe) write(ctx context.Context, via int, to topicPartition, in *producer) error {
	t, err := p.topic(ctx, p.stack, via, to.topic)
	if err != nil {
		return err
	}
	at := t.Partitions[to.partition]
	if at.Leader < 0 {
		return fmt.Errorf("no leader, ISR %v", at.ISR)
	}
	req := produceRequest(to, in, p.now(), protocol.Record{})
	_, err = produceAt(ctx, p.stack, int(at.Leader), req)
	if err != nil {
		return fmt.Errorf("leader %d, ISR %v: %w", at.Leader, at.ISR, err)
	}
	return nil
}

func (p *probe) commit(ctx context.Context, via int, id string) error {
	return p.transact(ctx, via, id, func(in *producer) error {
		return p.write(ctx, via, topicPartition{probeTopic, int32(in.id % partitions)}, in)
	})
}

// transact commits a transaction, and returns when its markers are written.
func (p *probe) transact(
	ctx context.Context, via int, id string, body func(*producer) error,
) error {
	found, err := request[*kmsg.FindCoordinatorResponse](ctx, p.stack, via,
		&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: id, CoordinatorType: 1})
	err = failure(found, err)
	if err != nil {
		return fmt.Errorf("FindCoordinator: %w", err)
	}
	at := int(found.NodeID)
	req := &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &id, ProducerID: -1, ProducerEpoch: -1,
		TransactionTimeoutMillis: int32(probeTimeout.Milliseconds()),
	}
	init, err := request[*kmsg.InitProducerIDResponse](ctx, p.stack, at, req)
	err = failure(init, err)
	if err != nil {
		return fmt.Errorf("InitProducerId at %d: %w", at, err)
	}
	in := &producer{id, init.ProducerID, init.ProducerEpoch}
	if err := body(in); err != nil {
		return err
	}
	end, err := request[*kmsg.EndTxnResponse](ctx, p.stack, at, &kmsg.EndTxnRequest{
		Version: 5, TransactionalID: id, ProducerID: in.id, ProducerEpoch: in.epoch, Commit: true,
	})
	err = failure(end, err)
	if err != nil {
		return fmt.Errorf("EndTxn at %d: %w", at, err)
	}
	for state := ""; ; sleep(ctx, 200*time.Millisecond) {
		resp, err := request[*kmsg.DescribeTransactionsResponse](ctx, p.stack, at,
			&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}})
		err = failure(resp, err)
		if err != nil {
			return fmt.Errorf("state %q at %d: %w", state, at, err)
		}
		state = resp.TransactionStates[0].State
		if state == "CompleteCommit" {
			return nil
		}
	}
}
