package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

const hangingText = "a transaction has ended on the source, whose log lacks its marker. Here it " +
	"would hold up consumers: delete its records on the source once they are read, and start " +
	"a new mirror"

// poll applies the director's limits, and reports the states of the partitions that this node
// leads.
func (m *Mirror) poll(ctx context.Context, p *poll, a *answer) {
	im := m.link.node.Image()
	if im.Mirror().Phase != cluster.Copying {
		return
	}
	a.Problem = m.copier.obey(p)
	if m.link.source.follow(p.Brokers) {
		m.copier.refresh()
	}
	m.describeNode(p, a)
	waits := a.Lead > 0 || p.Unclocked
	m.limitReplicas(p, waits)
	m.describeReplicas(p, a)
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	remembered := m.link.memoryOf(im.Mirror())
	searchBytes := gapSearchBytes
	m.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		if start := min(p.Starts.of(k), p.Floor.of(k)); start > 0 && !waits {
			_ = replica.Mirror().Trim(start) // the next poll repeats it
		}
		s := m.copier.stateOf(k, epoch, im.Mirror().Began)
		s.ShortAt = m.copier.shortAt(k, epoch, p)
		o := s.readEnds(replica)
		s.Unbroken = m.copier.unbroken(k) // It follows the ends, so that it covers them.
		s.Alone = o.HW < o.End && lacksReplicas(&t.Partitions[k.Index], replica)
		if s.Alone && s.Problem == "" {
			s.Problem = "too few of its replicas on the mirror are in sync, so the consistent " +
				"point stands still and no promotion can end: start their nodes"
		}
		// The source's stable offset is at least its start, which the copy follows later.
		s.Hanging = s.Agreed && s.ReadyEnd == 0 && o.HW >= s.SourceEnd &&
			s.sourceStable > max(o.LSO, s.SourceStart) && s.sourceStable <= o.HW && !s.Stopped
		if s.Hanging {
			s.Problem = cmp.Or(s.Problem, hangingText)
		}
		if s.lacksStart() {
			s.Problem = cmp.Or(s.Problem, earlierStart(s.Start))
		}
		if err := replica.Mirror().CheckRoom(); err != nil {
			s.setStuck(err)
		}
		s.Kept = replica.Mirror().KeptAt()
		s.Unkept = replica.Mirror().UnkeptAt()
		history := replica.Mirror().History()
		s.Intact = max(o.Start, history.Horizon)
		s.Compacted = history.Compacted
		s.Gaps, s.Searching = m.copier.searchGaps(k, replica, history, &searchBytes)
		s.Spanning = spanning(replica, s.Gaps)
		open, err := openProducers(replica)
		for _, p := range open {
			s.Open = append(s.Open, openRun(p.ProducerID, p.Epoch, p.TxnStartOffset))
		}
		remembered.amend(s, m.copier.round.Load())
		if p.Point != nil && !t.Internal {
			m.findPlain(ctx, replica, p.Point.of(k), s)
		}
		if p.Point != nil && o.End > p.Point.of(k) {
			s.Written = replica.Mirror().WrittenAt()
		}
		if p.Final || p.Sizes {
			s.Bytes, s.OwnBytes = measure(replica)
		}
		if err == nil && p.Final {
			err = raiseToProducers(&a.MaxProducer, replica)
		}
		if err == nil {
			a.States = append(a.States, s)
		}
	})
	m.makeDurable(ctx, p, a)
	m.describeAside(remembered, a)
	m.describeFaults(ctx, p, a)
	a.Connected = m.copier.connectionAge()
	a.Sessions = m.copier.listSessions()
}

func (s *state) readEnds(replica *partition.Partition) partition.Offsets {
	o := replica.Offsets()
	s.Start = o.Start
	s.HW = o.HW
	s.End = o.End
	s.ReadyEnd = replica.Mirror().ReadyEnd()
	return o
}

// describeNode adds the counters and the settings of this node to an answer.
func (m *Mirror) describeNode(p *poll, a *answer) {
	a.Lost = m.copier.lost.Load()
	a.Serial = m.link.replicas.NoteMirrorSerial(p.Serial)
	a.MaxProducer = m.copier.maxProducer.Load()
	a.Settings = m.link.ownSettings()
	a.Defaults = m.link.ownDefaults()
	a.Openness = m.link.ownOpenness()
	a.Naming = m.link.ownNaming()
	a.Grace = m.link.node.Duration(graceSetting)
	a.Lead = m.link.leadOf(p.SourceTime)
	a.Early = !p.SourceTime.IsZero() && time.Since(p.SourceTime) > minClockLead
	m.describeBudget(p, a)
}

// describeReplicas adds what concerns leaders and followers alike to an answer.
func (m *Mirror) describeReplicas(p *poll, a *answer) {
	a.Gapped = m.gappedReplicas(p.Gapped)
	a.Ready = m.newCopies(partition.Mirror.ReadyEnd)
	a.Reserves = m.newCopies(partition.Mirror.ReplacementEnd)
	a.Truncated = m.truncatedEnds()
	for replica := range m.link.replicas.All() {
		if end := replica.Mirror().Cleaned(); end > 0 {
			a.Cleaned = append(a.Cleaned, position{keyOf(replica.TopicID(), replica.Index()), end})
		}
	}
}

// lacksStart reports whether the source has got records back that the copy begins after.
func (s *state) lacksStart() bool {
	return s.Agreed && s.SourceEnd > 0 && s.SourceStart < s.Start && !s.Recopying && s.ReadyEnd == 0
}

func lacksReplicas(p *cluster.Partition, replica *partition.Partition) bool {
	return len(p.ISR) < min(len(p.Replicas), int(replica.Config().MinInsyncReplicas))
}

// obey takes the parts of a poll that concern the fetchers, and returns the copier's problem.
func (c *copier) obey(p *poll) (problem string) {
	if p.Round != 0 {
		c.round.Store(p.Round)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.directed = time.Now()
	c.gate.obey(p, c.directed)
	if p.Complete.After(c.complete) {
		c.complete = p.Complete
	}
	c.distrustRetentionLocked(p.Unread)
	for _, k := range p.Install {
		c.releaseLocked(c.copies[k])
	}
	if !p.Hold {
		for _, each := range c.copies {
			c.releaseLocked(each)
		}
	}
	return c.problem
}

// limitReplicas applies a poll to leaders and followers alike. waits means that this node's clock
// cannot be trusted.
func (m *Mirror) limitReplicas(p *poll, waits bool) {
	im := m.link.node.Image()
	remembered := m.link.memoryOf(im.Mirror())
	for replica := range m.link.replicas.All() {
		k := keyOf(replica.TopicID(), replica.Index())
		if waits || p.Floor != nil { // Other polls have no time.
			replica.Mirror().PauseCompaction(waits || p.Stalled)
		}
		if p.Floor != nil {
			replica.Mirror().SetSourceSize(p.SourceSizes.of(k))
		}
		if floor := p.Floor.of(k); floor > 0 && !waits {
			replica.Mirror().KeepFrom(floor - 1) // a reader can reach the end only through a batch
		}
		if p.Final {
			replica.Mirror().Retain()
		}
		if remembered.keeps(k.Topic) {
			replica.RequestSync() // The source can no longer repair this copy.
		}
		if slices.Contains(p.Expired, k.Topic) {
			replica.Mirror().Release()
		} else if im.TopicByID(replica.TopicID()) != nil && !remembered.keeps(k.Topic) {
			replica.Mirror().Reclaim() // Its removal has failed, and the source has it again.
		}
		if replica.Mirror().HasReplacement() {
			expireReplacement(replica, m.copier.progressOf(k))
		}
	}
}

// progressOf returns nil unless this node copies a partition.
func (c *copier) progressOf(k key) *progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.copies[k]
}

// unbroken returns state.Unbroken.
func (c *copier) unbroken(k key) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.copies[k]; p != nil {
		return max(time.Since(p.resumed), 1)
	}
	return 0
}

// stateOf returns what the fetchers know of a partition. began is when the mirror did.
func (c *copier) stateOf(k key, epoch int32, began time.Time) *state {
	s := &state{Key: k, Lag: time.Since(began), Silence: time.Since(began)}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.copies[k]
	if p == nil || p.epoch != epoch {
		return s
	}
	s.SourceStart = p.sourceStart
	s.SourceEnd = p.sourceEnd
	s.sourceStable = p.sourceStable
	s.Lag = c.lagLocked(p)
	if !p.heard.IsZero() {
		s.Silence = time.Since(p.heard)
		s.Agreed = p.agreed
	}
	s.Reached = p.horizon < 0
	s.Problem = p.problem
	s.Stopped = p.stopped
	s.Compared = p.compared
	s.Diverged = p.diverged
	s.Proven = p.proven
	s.Recopying = p.replacement.Load() != p.ready.Load()
	s.Installing = p.installing.Load() && p.installErr == nil
	if p.installErr != nil {
		s.setStuck(p.installErr)
	}
	return s
}

func (s *state) setStuck(cause error) {
	s.Stuck = true
	s.Problem = fmt.Sprint("its new copy cannot replace it: ", cause)
}

// amend applies the memory to a state. Nothing waits for a topic that the source has deleted.
func (m *memory) amend(s *state, round int64) {
	if m.keeps(s.Key.Topic) {
		*s = state{
			Key: s.Key, Intact: s.Intact, Start: s.Start, HW: s.HW, End: s.End, Reached: true,
			Compared: round, Orphans: s.Open, Agreed: true,
			ReadyEnd: s.ReadyEnd, Installing: s.Installing, Stuck: s.Stuck,
		}
	} else if end, lasts := m.divergedAt(s.Key); lasts && !s.Proven {
		s.Stopped = true
		s.Problem = diverged(end).Error()
	} else if m.Thinned.has(s.Key, s.Intact) && s.Start < s.end() {
		s.Recopying = true
		s.Problem = cmp.Or(s.Problem, thinnedText)
	}
}

func raiseToProducers(highest *int64, replica *partition.Partition) error {
	all, err := replica.Producers()
	for _, p := range all {
		*highest = max(*highest, p.ProducerID)
	}
	return err
}

// openProducers returns the producers with an open transaction.
func openProducers(replica *partition.Partition) (open []partition.ProducerState, err error) {
	if n, _ := replica.OpenTransactions(time.Now()); n == 0 {
		return nil, replica.Err()
	}
	all, err := replica.Producers()
	for _, p := range all {
		if p.TxnStartOffset >= 0 {
			open = append(open, p)
		}
	}
	return open, err
}

// A span is the offsets in [from, to).
type span struct{ from, to int64 }

// findPlain sets s.Plain to the first offset from the given one on that belongs to a transaction or
// is missing. If ctx ends first, the next call continues.
func (m *Mirror) findPlain(
	ctx context.Context, replica *partition.Partition, from int64, s *state,
) {
	if replica.Mirror().History().TxnEnd <= from {
		s.Plain = s.End
		return
	}
	p := m.copier.progressOf(s.Key)
	read := span{from, max(from, s.Start)}
	m.copier.mu.Lock()
	if p != nil && p.plain.from == from {
		read.to = max(read.to, p.plain.to)
	}
	m.copier.mu.Unlock()
	for b, err := range replica.Batches(min(read.to, s.End)) {
		if err != nil {
			break
		}
		h := b.Header()
		if h.LastOffset() >= s.End || h.Transactional() || gapIn(&h, read.to) > 0 {
			break
		}
		read.to = h.LastOffset() + 1
		s.Reading = ctx.Err() != nil && p != nil
		if s.Reading {
			break
		}
	}
	s.Plain = read.to
	m.copier.mu.Lock()
	defer m.copier.mu.Unlock()
	if p != nil {
		p.plain = read
	}
}
