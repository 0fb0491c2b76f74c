package sim

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/logdir"
	"oncelog/protocol"
)

// controller returns nil until the server has opened its metadata. The server does not export it,
// hence the reflection.
func (p *process) controller() *cluster.Controller {
	field := reflect.ValueOf(p.server.Load()).Elem().FieldByName("node").Elem().
		FieldByName("Metadata")
	return (*atomic.Pointer[cluster.Controller])(field.Addr().UnsafePointer()).Load()
}

// image returns the newest metadata that any node has served with.
func (s *sim) image() *cluster.Image { return s.newest.Load() }

// partitionOf returns nil if the partition does not exist.
func partitionOf(im *cluster.Image, tp topicPartition) *cluster.Partition {
	if t := im.Topic(tp.topic); t != nil && int(tp.partition) < len(t.Partitions) {
		return &t.Partitions[tp.partition]
	}
	return nil
}

// watchImages notes the images of a server until ctx is done.
func (p *process) watchImages(ctx context.Context, c *cluster.Controller) {
	pauseWith(nil)
	for ctx.Err() == nil && !p.ended.Load() {
		changed := c.Changed()
		p.node.sim.noteImage(c.Image())
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// noteImage checks the step from the newest image to a newer one. The step may span many entries.
func (s *sim) noteImage(im *cluster.Image) {
	s.noteCatalog(im)
	old := s.image()
	if old != nil && im.Index <= old.Index || !s.newest.CompareAndSwap(old, im) || old == nil {
		return
	}
	for t := range im.Topics() {
		before := old.TopicByID(t.ID)
		for i := range t.Partitions {
			step := imageStep{
				sim: s, old: old, im: im, tp: topicPartition{t.Name, int32(i)},
				was: &cluster.Partition{PartitionEpoch: -1}, is: &t.Partitions[i],
			}
			if before != nil && i < len(before.Partitions) {
				step.was = &before.Partitions[i]
			}
			step.checkUnregistered()
			step.checkTier(t.ID)
			if step.is.PartitionEpoch < step.was.PartitionEpoch {
				s.failf("a committed change of %v is lost: %v", step.tp, step)
			} else if step.is.PartitionEpoch > step.was.PartitionEpoch {
				step.checkWritable()
				step.checkCordons()
				step.checkSuccessors()
			}
		}
	}
}

// An imageStep is the change of one partition between two images.
type imageStep struct {
	*sim
	old, im *cluster.Image
	tp      topicPartition
	was, is *cluster.Partition // was is empty for a new partition
}

func (c imageStep) String() string {
	was := *c.was
	is := *c.is
	was.Directories = nil
	is.Directories = nil
	return fmt.Sprintf("%+v, then %+v", was, is)
}

// minimum returns the size of the ISR that p needs for writes.
func (c imageStep) minimum(p *cluster.Partition) int {
	const key = "min.insync.replicas"
	value, ok := c.im.Config(kmsg.ConfigResourceTypeTopic, c.tp.topic)[key]
	if !ok {
		value = c.im.Config(kmsg.ConfigResourceTypeBroker, "")[key]
	}
	configured, _ := strconv.Atoi(value)
	return min(configured, len(p.Replicas)-len(p.Adding))
}

// checkWritable checks that a change of the replicas leaves as many complete ones as writes need,
// if there were that many, and that a completed move has all its replicas in sync.
func (c imageStep) checkWritable() {
	was := c.was
	is := c.is
	if c.im.Index != c.old.Index+1 || is.PartitionEpoch != was.PartitionEpoch+1 ||
		was.Replicas == nil ||
		slices.Equal(was.Replicas, is.Replicas) && len(was.Adding) >= len(is.Adding) {
		return
	}
	needed := c.minimum(was)
	needs := c.minimum(is) // the entry may change the setting
	gained := slices.ContainsFunc(is.Replicas, func(id int32) bool {
		return slices.Contains(was.Adding, id) && !slices.Contains(is.Adding, id)
	})
	// The balancer gives up an offline replica if the others may never reach the minimum.
	excused := is.Recovering || len(was.ISR)+len(is.Replicas)-len(was.Replicas) < needed &&
		slices.ContainsFunc(was.ELR, func(id int32) bool { return c.old.Offline(was, id) })
	switch {
	case len(was.ISR) >= needed && len(is.ISR) < needs:
		c.failf("a reassignment stops the writes to %v: %v", c.tp, c)
	case needs < min(needed, len(is.Replicas)-len(is.Removing)):
		c.failf("a reassignment lowers the minimum of %v: %v", c.tp, c)
	case len(is.ISR)+len(is.ELR) < min(needs, len(was.ISR)+len(was.ELR)) && !excused,
		gained && len(is.ISR) < len(is.Replicas) && len(is.ISR) < len(was.ISR):
		c.failf("a reassignment costs %v a complete replica: %v", c.tp, c)
	}
}

// checkUnregistered checks that the broker with the only complete copy stays registered.
func (c imageStep) checkUnregistered() {
	// One entry may hold both the end of a move and the removal that has waited for it.
	moved := len(c.is.ISR) > 0 && slices.Contains(c.was.Adding, c.is.ISR[0]) && !c.is.Recovering
	if holders := slices.Concat(c.was.ISR, c.was.ELR); c.im.Index == c.old.Index+1 && !moved &&
		len(holders) == 1 && c.old.Broker(holders[0]) != nil && c.im.Broker(holders[0]) == nil {
		c.failf("node %d is unregistered with the last copy of %v", holders[0], c.tp)
	}
	for _, id := range c.is.ISR {
		if c.im.Broker(id) == nil {
			c.failf("node %d has left, and is in the ISR of %v", id, c.tp)
		}
	}
}

// checkCordons checks that no replica is placed in a cordoned directory.
func (c imageStep) checkCordons() {
	var kept []int32 // An undeleted replica stays where it was.
	if t := c.old.DeletedTopic(c.im.Topic(c.tp.topic).ID); t != nil {
		p := &t.Partitions[c.tp.partition]
		kept = slices.Concat(p.Replicas, p.Complete, p.Compared)
	}
	for _, id := range c.is.Replicas {
		if slices.Contains(kept, id) {
			continue
		}
		cordoned := func(im *cluster.Image) bool {
			b := im.Broker(id)
			return b != nil && slices.Contains(b.Cordoned, c.is.Directory(id))
		}
		if c.im.Index == c.old.Index+1 && !slices.Contains(c.was.Replicas, id) &&
			cordoned(c.old) && cordoned(c.im) {
			c.failf("%v gets a replica in a cordoned directory of node %d", c.tp, id)
		}
	}
}

// checkSuccessors checks that an added replica which joins the ISR would keep the records from
// before the move in a power loss. The old replicas may be deleted from then on.
func (c imageStep) checkSuccessors() {
	var want int64
	c.history.locked(func() {
		if !c.was.Moving() {
			c.history.beforeMove[c.tp] = c.history.acknowledged[c.tp]
		}
		want = c.history.beforeMove[c.tp]
	})
	for _, id := range c.was.Adding {
		if c.lossy(c.tp) || want == 0 || slices.Contains(c.was.ISR, id) ||
			!slices.Contains(c.is.ISR, id) {
			continue
		}
		p := c.node(id).process.Load()
		end := int64(0)
		log, _ := c.readLog(p.disk.CrashClone(c.stream(uint64(time.Now().UnixNano()))), c.tp)
		t := c.im.Topic(c.tp.topic)
		if log == nil { // its copy may begin after the tier
			end = c.im.RemoteLog(t.ID, c.tp.partition).End
		}
		for _, b := range log {
			end = max(end, b.Header().LastOffset()+1)
		}
		if end < want && slices.Contains(partitionOf(c.image(), c.tp).ISR, id) {
			c.failf("node %d joins the ISR of %v with %d of %d records synced", id, c.tp, end, want)
		}
	}
}

// checkTier checks that the transactions in new pieces of a tier would keep their markers in a
// power loss of the leader. The pieces list only those that are aborted.
func (c imageStep) checkTier(id protocol.UUID) {
	was := c.old.RemoteLog(id, c.tp.partition)
	is := c.im.RemoteLog(id, c.tp.partition)
	if is.End <= was.End || is.Start >= is.End || c.im.Index != c.old.Index+1 ||
		c.is.Leader < 0 || c.lossy(c.tp) || c.im.Index%4 != 0 { // a clone takes time
		return
	}
	rng := c.stream(uint64(time.Now().UnixNano()))
	log, _ := c.readLog(c.node(c.is.Leader).process.Load().disk.CrashClone(rng), c.tp)
	open := map[int64]int64{}
	for _, b := range log {
		if h := b.Header(); h.Control() {
			delete(open, h.ProducerID)
		} else if h.Transactional() && h.BaseOffset >= was.End && h.BaseOffset < is.End &&
			b.CheckCRC() == nil { // a torn batch may have any offset
			open[h.ProducerID] = h.BaseOffset
		}
	}
	if len(open) > 0 {
		c.failf("%v is tiered up to %d, and has no synced marker for %v", c.tp, is.End, open)
	}
}

// checkRemoval checks that a directory which is about to be renamed is not the node's only copy of
// a replica that the newest metadata counts as complete.
func (p *process) checkRemoval(name string) {
	s := p.node.sim
	id := int32(p.node.id)
	topic, index, suffix, ok := logdir.ParseDirName(path.Base(name))
	im := s.image()
	tp := topicPartition{topic, index}
	if !ok || suffix != "" || isRecreated(topic) || im == nil {
		return
	}
	if c := p.controller(); c != nil && c.Image().Index > im.Index {
		im = c.Image()
	}
	copies := 0
	for _, dir := range s.logDirs() {
		if _, err := p.disk.Stat(path.Join(dir, tp.String())); err == nil {
			copies++
		}
	}
	if at := partitionOf(im, tp); copies == 1 && at != nil &&
		(slices.Contains(at.ISR, id) || slices.Contains(at.ELR, id)) {
		s.failf("node %d removes its copy of %v, with ISR %v and ELR %v", id, tp, at.ISR, at.ELR)
	}
}
