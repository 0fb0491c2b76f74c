package cluster

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// Every change of a partition's leader or ISR is built by elector.next.
//
// Invariant: each member of the ISR and of the ELR holds all committed records. The leader advances
// the high watermark only while the ISR has min.insync.replicas members, so a replica that leaves a
// smaller ISR stays complete (KIP-966). A replica that may have lost records leaves both sets. Only
// their members are elected as long as one exists, even if that means waiting for it. After that,
// the longest log leads; see longestlog.go.

const uncleanLeaderElection = "unclean.leader.election.enable"

// election selects the leader that a change aims at.
type election int

const (
	anyLeader       election = iota // the current leader, or else any complete replica
	preferredLeader                 // the first replica, if it is in sync
	uncleanLeader                   // as anyLeader, but an incomplete replica is better than none
	nextLeader                      // another in-sync replica, if there is one
)

// loss is what may have happened to the records of a replica.
type loss int

const (
	lostNothing loss = iota
	lostTail         // its broker stopped uncleanly, or its disk is a snapshot that looks so
	lostSome         // its broker has found records missing, or its disk is an old copy
	lostAll          // its disk or its broker has been replaced
)

// A changeRequest is the input of a change, besides the state of the brokers. The zero value only
// adapts the partition to that state.
type changeRequest struct {
	election election

	isr        []int32 // proposed by the leader, together with recovering; nil keeps both
	recovering bool

	broker    int32 // the broker whose replica has the loss or the directory
	loss      loss
	directory *[16]byte

	assignment *assignment // nil keeps the replicas
}

// partitionID identifies a partition.
type partitionID struct {
	topicID [16]byte
	index   int32
}

// An elector builds the changes of one decision. It is owned by one goroutine.
type elector struct {
	im       Image // with the brokers and configs as they are after the decision
	d        *decider
	defaults *config.Broker // computed on first use
	topic    *Topic         // the last topic whose settings were needed
	settings *config.Topic  // of topic
	records  []record
	changed  map[partitionID]bool // by changeOnce
}

func (d *decider) elector() *elector { return &elector{im: *d.im, d: d} }

// electorWith returns an elector for which the broker with the given id is b, which may be nil.
func (d *decider) electorWith(id int32, b *Broker) *elector {
	e := d.elector()
	e.im.brokers = withBroker(e.im.brokers, id, b)
	return e
}

func (e *elector) config(t *Topic) *config.Topic {
	if e.defaults == nil {
		e.defaults = e.im.BrokerConfig(e.d.static, e.d.nodeID)
	}
	if e.topic != t {
		overrides := e.im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		if overrides[minInsyncReplicas] == "" && overrides[uncleanLeaderElection] == "" {
			overrides = nil // the settings of a topic without overrides are cached
		}
		e.topic = t
		e.settings = e.defaults.Topic(overrides)
		// The setting comes from the source. A mirror has no writers whose waiting it would end.
		if e.settings.UncleanLeaderElection && e.im.Mirroring() {
			e.settings = new(*e.settings)
			e.settings.UncleanLeaderElection = false
		}
	}
	return e.settings
}

// change adds the record that applies w, if one is needed, and returns the resulting partition.
func (e *elector) change(t *Topic, index int32, w changeRequest) Partition {
	p := t.Partitions[index]
	next := e.next(t, index, w)
	// A proposal always raises the partition epoch, which fences the leader's earlier proposals.
	if rec, differs := difference(t.ID, index, &p, &next); differs || w.isr != nil {
		e.records = append(e.records, rec)
		rec.apply(&p)
	}
	return p
}

// changeOnce is like change, for a request that may repeat a partition. Changes are built on the
// image, so the caller must reject a partition that is in e.changed.
func (e *elector) changeOnce(t *Topic, index int32, w changeRequest) Partition {
	if e.changed == nil {
		e.changed = map[partitionID]bool{}
	}
	e.changed[partitionID{t.ID, index}] = true
	return e.change(t, index, w)
}

// changeAll changes the partitions for which decide returns true, and returns all records.
func (e *elector) changeAll(decide func(t *Topic, p *Partition) (changeRequest, bool)) []record {
	for t := range e.im.Topics() {
		for i := range t.Partitions {
			if w, ok := decide(t, &t.Partitions[i]); ok {
				e.change(t, int32(i), w)
			}
		}
	}
	return e.records
}

// adapt changes the partitions that have a replica on the broker.
func (e *elector) adapt(id int32, l loss) []record {
	return e.changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{broker: id, loss: l}, slices.Contains(p.Replicas, id)
	})
}

// next returns a partition after the change, except for its epochs.
func (e *elector) next(t *Topic, index int32, w changeRequest) Partition {
	id := partitionID{t.ID, index}
	old := &t.Partitions[index]
	cfg := e.config(t)
	if old.isContested() && w.assignment == nil && w.loss == lostNothing {
		w.assignment = e.settleContest(id, old, w.election)
	}
	if w.assignment != nil {
		old = old.with(w.assignment)
	}
	p := e.step(id, old, cfg, w)
	if p.reassignmentIsComplete() {
		p = e.step(id, p.with(p.settledOn(p.target())), cfg, changeRequest{})
	}
	return p
}

// minISR returns the effective min.insync.replicas; see reassign.go.
func (p *Partition) minISR(cfg *config.Topic) int {
	return min(int(cfg.MinInsyncReplicas), len(p.Replicas)-len(p.Adding))
}

// step is like next, but keeps the assignment.
func (e *elector) step(
	id partitionID, old *Partition, cfg *config.Topic, w changeRequest,
) Partition {
	p := *old
	if w.directory != nil {
		p.setDirectory(w.broker, *w.directory)
	}
	if w.isr != nil {
		p.ISR = w.isr
		p.Recovering = w.recovering
	}
	available := func(id int32) bool { return e.available(&p, id) }
	complete := func(id int32) bool { return id != w.broker || w.loss == lostNothing }

	p.ISR = filter(p.ISR, func(id int32) bool { return available(id) && complete(id) })
	p.ELR = filter(union(old.ELR, old.ISR), complete) // trimmed once the ISR is final
	minISR := p.minISR(cfg)
	candidates := e.avoid(&p, minISR)
	if e.d.clustered {
		p.LastKnownELR = lastKnownELR(old, w)
	}
	p.Leader = cleanLeader(&candidates, w.election, available)
	if p.Leader == noLeader {
		p.Leader = e.incompleteLeader(id, &p, cfg, w)
		if p.Leader != noLeader {
			// The leader's log now defines what is committed.
			p.ELR = nil
			p.LastKnownELR = nil
			p.Recovering = true
		}
	}
	if p.Leader != noLeader && len(p.ISR) == 0 {
		p.ISR = []int32{p.Leader}
	}
	if len(p.ISR) >= minISR {
		p.ELR = nil
		p.LastKnownELR = nil
	}
	outside := func(id int32) bool { return !slices.Contains(p.ISR, id) }
	p.ELR = filter(p.ELR, outside)
	p.LastKnownELR = filter(p.LastKnownELR, outside)
	return p
}

// lastKnownELR returns that list of p after the loss of w.
func lastKnownELR(p *Partition, w changeRequest) []int32 {
	if w.loss == lostNothing {
		return p.LastKnownELR
	}
	complete := union(p.ISR, p.ELR)
	switch {
	case w.loss == lostAll:
		return without(p.LastKnownELR, w.broker)
	case !slices.Contains(union(complete, p.LastKnownELR), w.broker):
		return p.LastKnownELR
	case w.loss == lostSome && len(without(complete, w.broker)) == 0:
		return nil // even a replica that left long ago may have more
	}
	return union([]int32{w.broker}, p.LastKnownELR)
}

// available reports whether a broker's replica of p can be in the ISR and lead.
func (e *elector) available(p *Partition, id int32) bool {
	b := e.im.Broker(id)
	return b != nil && b.active() && b.canUse(p.Directory(id))
}

func (b *Broker) active() bool { return !b.Fenced && !b.InControlledShutdown }

// cleanLeader returns a replica that holds all committed records, or noLeader. All members of the
// ISR must be available.
func cleanLeader(p *Partition, kind election, available func(int32) bool) int32 {
	switch {
	case kind == preferredLeader && slices.Contains(p.ISR, p.Replicas[0]):
		return p.Replicas[0]
	case kind == nextLeader && len(p.ISR) > 0:
		return successor(p)
	case slices.Contains(p.ISR, p.Leader):
		return p.Leader
	case len(p.ISR) > 0:
		return firstOf(p.Replicas, func(id int32) bool { return slices.Contains(p.ISR, id) })
	}
	return firstOf(p.Replicas, func(id int32) bool {
		return slices.Contains(p.ELR, id) && available(id)
	})
}

// incompleteLeader returns a replica that may lack committed records, or noLeader. Unless unclean
// elections are allowed, there is none while a complete replica can return.
func (e *elector) incompleteLeader(
	id partitionID, p *Partition, cfg *config.Topic, w changeRequest,
) int32 {
	unclean := w.election == uncleanLeader || cfg.UncleanLeaderElection
	switch {
	case !unclean && (len(p.ELR) > 0 || !e.d.clustered), p.isContested():
		return noLeader
	case len(p.Replicas) == 1 || !e.d.clustered:
		return firstOf(p.Replicas, func(id int32) bool { return e.available(p, id) })
	}
	return e.longestLog(id, p, w, e.contestFor(p, cfg, w))
}

// The functions on lists of broker ids never modify their arguments, but may return one.

func firstOf(ids []int32, match func(int32) bool) int32 {
	if i := slices.IndexFunc(ids, match); i >= 0 {
		return ids[i]
	}
	return noLeader
}

func filter(ids []int32, keep func(int32) bool) []int32 {
	drop := func(id int32) bool { return !keep(id) }
	if !slices.ContainsFunc(ids, drop) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), drop)
}

func without(ids []int32, id int32) []int32 {
	return filter(ids, func(other int32) bool { return other != id })
}

// except returns the ids of a that b lacks.
func except(a, b []int32) []int32 {
	return filter(a, func(id int32) bool { return !slices.Contains(b, id) })
}

// union returns a, followed by the ids that only b has.
func union(a, b []int32) []int32 {
	if len(a) == 0 {
		return b
	}
	for _, id := range b {
		if !slices.Contains(a, id) {
			a = append(slices.Clip(a), id)
		}
	}
	return a
}
