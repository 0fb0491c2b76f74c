package groupcoordinator

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/coordinator"
	"oncelog/sharecoordinator"
)

// SharePersister changes the state of share partitions. It is safe for concurrent use.
type SharePersister interface {
	Initialize(ctx context.Context, k sharecoordinator.Key, stateEpoch int32, start int64) error
	Delete(ctx context.Context, k sharecoordinator.Key) error
}

// stateChange is one round of requests to the share coordinators. A group runs one at a time, so
// that they take effect in order. It first deletes the state of all topics that are marked as
// deleting, including those of earlier rounds that failed, and then initializes partitions.
type stateChange struct {
	to      coordinator.Token // receives the error of a failed append
	timeout time.Duration
	drop    [][16]byte // topics to mark as deleting
	starts  []topicStart
	// wholeTopics makes the partitions of a topic count as initialized only together.
	wholeTopics bool
	then        coordinator.Step // runs when the results are recorded

	// Results, written by the task.
	deleted     map[[16]byte]error
	initialized map[sharePartition]error
}

// topicStart holds the start offsets for some partitions of a topic.
type topicStart struct {
	Topic
	offsets map[int32]int64
}

// initializeMissing gives state to the partitions of the subscribed topics that have none. A new
// topic starts where the group's reset policy says. Partitions that were added to a known topic
// start at 0, so that none of their records is missed.
func (g *shareGroup) initializeMissing(
	now time.Time, v View, cfg *config.ShareGroup,
) coordinator.Output {
	c := &stateChange{
		timeout:     time.Duration(cfg.InitializeRetryMs) * time.Millisecond,
		wholeTopics: true, then: done,
	}
	for _, name := range g.subscribed() {
		t, _ := v.Topic(name)
		start := int64(-1)
		known := len(g.topics.initialized[t.ID].partitions)
		if known > 0 {
			start = 0
		}
		if known >= int(t.Partitions) {
			continue
		}
		offsets := map[int32]int64{}
		for p := range t.Partitions {
			if !g.topics.initialized.has(sharePartition{t.ID, p}) {
				offsets[p] = start
			}
		}
		c.starts = append(c.starts, topicStart{t, offsets})
	}
	if len(c.starts) == 0 {
		g.complete = v.Version()
		return coordinator.Output{}
	}
	return g.changeState(now, c)
}

// changeState records the intent of c and starts it. The group must not be busy.
//
// Each round that initializes uses a new state epoch, even after a failure or a failover. The share
// coordinators reject lower epochs, so a late request cannot erase acknowledgements.
func (g *shareGroup) changeState(now time.Time, c *stateChange) coordinator.Output {
	t := g.topics.clone()
	for _, id := range c.drop {
		name, _ := t.name(id)
		t.forget(id)
		t.deleting[id] = namedPartitions{name: name}
	}
	for _, s := range c.starts {
		t.initializing.add(s.Topic, t.initialized.without(s.ID, sortedKeys(s.offsets)))
	}
	var records []coordinator.KeyValue
	if len(c.starts) > 0 && g.epoch <= g.stateEpoch {
		records = append(records, g.epochRecord(g.epoch+1, g.hash))
		if g.empty() {
			records = append(records, g.targetEpochRecord(g.epoch+1, 0))
		}
	}
	// Even an unchanged record is written, because its commit proves that this is the coordinator.
	records = append(records, g.topicsRecord(t))
	return writeThen(now, c.to, records, func(time.Time) coordinator.Output {
		g.busy = true
		if len(c.starts) > 0 {
			g.stateEpoch = g.epoch
		}
		var deleted []Topic
		for _, id := range sortedTopicIDs(t.deleting) {
			topic, _ := g.env.view().TopicByID(id)
			deleted = append(deleted, Topic{ID: id, Partitions: topic.Partitions})
		}
		persister := g.env.persister
		group := g.id
		epoch := g.epoch
		run := func(ctx context.Context) func(*Machine, time.Time) coordinator.Output {
			ctx, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			c.delete(ctx, persister, group, deleted)
			c.initialize(ctx, persister, group, epoch)
			return func(*Machine, time.Time) coordinator.Output { return g.endChange(c) }
		}
		return coordinator.Output{Effects: []any{task(run)}}
	})
}

func (c *stateChange) delete(ctx context.Context, p SharePersister, group string, topics []Topic) {
	var keys []sharecoordinator.Key
	c.deleted = map[[16]byte]error{}
	for _, t := range topics {
		c.deleted[t.ID] = nil
		for i := range t.Partitions {
			keys = append(keys, sharecoordinator.Key{Group: group, TopicID: t.ID, Partition: i})
		}
	}
	errs := sharecoordinator.Each(keys, func(k sharecoordinator.Key) error {
		return p.Delete(ctx, k)
	})
	for i, k := range keys {
		if !errors.Is(errs[i], kerr.UnknownTopicOrPartition) { // else it was deleted with its topic
			c.deleted[k.TopicID] = cmp.Or(c.deleted[k.TopicID], errs[i])
		}
	}
}

func (c *stateChange) initialize(ctx context.Context, p SharePersister, group string, epoch int32) {
	type start struct {
		key    sharecoordinator.Key
		offset int64
	}
	var starts []start
	for _, s := range c.starts {
		for _, i := range sortedKeys(s.offsets) {
			key := sharecoordinator.Key{Group: group, TopicID: s.ID, Partition: i}
			starts = append(starts, start{key, s.offsets[i]})
		}
	}
	errs := sharecoordinator.Each(starts, func(s start) error {
		if err := c.deleted[s.key.TopicID]; err != nil {
			return err
		}
		return p.Initialize(ctx, s.key, epoch, s.offset)
	})
	c.initialized = map[sharePartition]error{}
	for i, s := range starts {
		c.initialized[sharePartition{s.key.TopicID, s.key.Partition}] = errs[i]
	}
}

// endChange records the results of c, and then repeats the operations that have waited for it.
func (g *shareGroup) endChange(c *stateChange) coordinator.Output {
	t := g.topics.clone()
	for id, err := range c.deleted {
		if err == nil {
			delete(t.deleting, id)
		}
	}
	for _, s := range c.starts {
		var succeeded []int32
		var failure error
		for _, p := range sortedKeys(s.offsets) {
			if err := c.initialized[sharePartition{s.ID, p}]; err != nil {
				failure = err
			} else {
				succeeded = append(succeeded, p)
			}
		}
		if failure != nil {
			g.env.log.Warn("share partitions were not initialized",
				"group", g.id, "topic", s.Name, "error", failure)
		}
		pending, listed := t.initializing[s.ID] // not if the topic was deleted meanwhile
		if listed && (failure == nil || !c.wholeTopics) {
			t.initialized.add(s.Topic, succeeded)
			delete(t.initializing, s.ID)
			t.initializing.add(s.Topic, t.initialized.without(s.ID, pending.partitions))
		}
	}
	record := func(now time.Time) coordinator.Output {
		return writeThen(now, c.to, g.topicsChange(t), c.then)
	}
	out := coordinator.Output{Next: append([]coordinator.Step{record}, g.waiting...)}
	g.busy = false
	g.waiting = nil
	return out
}

// await repeats an operation when the running stateChange has ended.
func (g *shareGroup) await(to coordinator.Token, again coordinator.Step) coordinator.Output {
	const maxWaiting = 16
	if len(g.waiting) >= maxWaiting {
		return to.Fail(kerr.CoordinatorLoadInProgress)
	}
	g.waiting = append(g.waiting, again)
	return coordinator.Output{}
}
