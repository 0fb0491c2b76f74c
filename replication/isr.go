package replication

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

const (
	alterTimeout = 5 * time.Second       // of one AlterPartition request
	alterBackoff = 50 * time.Millisecond // after a request in which any change failed
)

// An isrChange is a proposal on its way to the controller.
type isrChange struct {
	p        *partition.Partition
	proposal *partition.Proposal
	counter  prometheus.Counter // counts the change if it succeeds; may be nil
}

// enqueue queues c, unless it has no proposal.
func (l *Leaders) enqueue(c isrChange) {
	if c.proposal == nil {
		return
	}
	l.mu.Lock()
	l.mu.queue = append(l.mu.queue, c)
	l.mu.Unlock()
	l.wake.Notify()
}

// dequeue returns the queued changes that are still pending.
func (l *Leaders) dequeue() []isrChange {
	l.mu.Lock()
	changes := l.mu.queue
	l.mu.queue = nil
	l.mu.Unlock()
	return slices.DeleteFunc(changes, func(c isrChange) bool {
		return !c.p.Leader().Pending(c.proposal)
	})
}

// run sends one request at a time, with all the changes that were queued during the previous one.
func (l *Leaders) run(ctx context.Context) {
	defer close(l.stopped)
	maxLag := time.Duration(l.o.Config().Int("replica.lag.time.max.ms")) * time.Millisecond
	scan := time.NewTicker(max(maxLag/2, time.Millisecond))
	defer scan.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-scan.C:
			l.shrink(time.Now(), maxLag)
		case <-l.wake:
		}
		if changes := l.dequeue(); len(changes) > 0 && !l.alter(ctx, changes) {
			select {
			case <-ctx.Done():
			case <-time.After(alterBackoff):
			}
		}
	}
}

func (l *Leaders) shrink(now time.Time, maxLag time.Duration) {
	for _, p := range l.partitions() {
		proposal := p.Leader().Shrink(now, maxLag)
		if proposal == nil {
			continue
		}
		var isr []int32
		for _, m := range proposal.ISR {
			isr = append(isr, m.ID)
		}
		l.o.Logger.Info("removing lagging followers from the ISR",
			"topic", p.Topic(), "partition", p.Index(), "isr", isr)
		l.enqueue(isrChange{p: p, proposal: proposal, counter: l.metrics.shrinks})
	}
}

// alter sends changes to the controller and applies the results. It reports whether all succeeded.
func (l *Leaders) alter(ctx context.Context, changes []isrChange) (ok bool) {
	ctx, cancel := context.WithTimeout(ctx, alterTimeout)
	defer cancel()
	resp, err := l.o.AlterPartition(ctx, l.alterRequest(changes))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	results := make(map[partitionKey]*kmsg.AlterPartitionResponseTopicPartition, len(changes))
	if err != nil {
		l.o.Logger.Debug("ISR changes will be retried", "partitions", len(changes), "error", err)
	} else {
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				results[partitionKey{t.TopidID, t.Partitions[i].Partition}] = &t.Partitions[i]
			}
		}
	}
	ok = true
	for _, c := range changes {
		if !l.applyResult(c, results[partitionKey{c.p.TopicID(), c.p.Index()}]) {
			l.metrics.failures.Inc()
			ok = false
		}
	}
	return ok
}

func (l *Leaders) alterRequest(changes []isrChange) *kmsg.AlterPartitionRequest {
	req := kmsg.NewPtrAlterPartitionRequest()
	req.Version = 3
	req.BrokerID = l.o.NodeID
	req.BrokerEpoch = l.o.BrokerEpoch()
	topics := make(map[[16]byte]int)
	for _, c := range changes {
		at, ok := topics[c.p.TopicID()]
		if !ok {
			at = len(req.Topics)
			topics[c.p.TopicID()] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.AlterPartitionRequestTopic{TopicID: c.p.TopicID()})
		}
		// The zero LeaderRecoveryState means recovered.
		p := kmsg.AlterPartitionRequestTopicPartition{
			Partition:   c.p.Index(),
			LeaderEpoch: c.proposal.LeaderEpoch, PartitionEpoch: c.proposal.PartitionEpoch,
		}
		for _, m := range c.proposal.ISR {
			if m.ID == req.BrokerID {
				m.BrokerEpoch = req.BrokerEpoch
			}
			member := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			member.BrokerID = m.ID
			member.BrokerEpoch = m.BrokerEpoch
			p.NewEpochISR = append(p.NewEpochISR, member)
		}
		req.Topics[at].Partitions = append(req.Topics[at].Partitions, p)
	}
	return req
}

// applyResult applies the result of a change, which is nil if unknown. It reports whether the
// change succeeded.
func (l *Leaders) applyResult(c isrChange, result *kmsg.AlterPartitionResponseTopicPartition) bool {
	leader := c.p.Leader()
	code := kerr.UnknownServerError.Code
	if result != nil {
		code = result.ErrorCode
	}
	switch code {
	case 0:
		if c.counter != nil {
			c.counter.Inc()
		}
		// At another leader epoch, the ISR is applied from the image instead.
		if result.LeaderEpoch == c.proposal.LeaderEpoch {
			leader.Adopt(c.proposal, result.PartitionEpoch, result.ISR)
		}
	case kerr.IneligibleReplica.Code, kerr.OperationNotAttempted.Code:
		// The rejected request may have been a retry whose original is still under way. Returning
		// to the committed ISR through the controller fences that original.
		l.enqueue(isrChange{p: c.p, proposal: leader.Reaffirm(c.proposal)})
	case kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code, kerr.FencedLeaderEpoch.Code,
		kerr.InvalidUpdateVersion.Code, kerr.InvalidRequest.Code, kerr.NewLeaderElected.Code:
		// The controller has a newer state. The proposal stays pending until the image has it too.
	default:
		l.enqueue(c)
	}
	return code == 0 || code == kerr.NewLeaderElected.Code
}
