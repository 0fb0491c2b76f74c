package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	undoneTopic  = "undone" // begins the names of a topic that is deleted and undeleted
	undoneClient = "undoer" // a transactional id and a group
)

// isRecreated reports whether several topics may have a name during a run.
func isRecreated(topic string) bool {
	return topic == cycledTopic || strings.HasPrefix(topic, undoneTopic) ||
		strings.HasPrefix(topic, declaredPrefix)
}

// A fate is what a client knows of a write.
type fate int

const (
	mustShow fate = iota
	mustHide
	mayShow // its commit has had no answer
)

// An undoneWrite is an acknowledged record.
type undoneWrite struct {
	partition int32
	offset    int64
	number    int
	fate      *fate // shared by the writes of a transaction
}

// An undoer deletes one topic again and again, mostly inside a transaction, and undeletes it. A
// successor may take the name meanwhile. Late requests may delete or undelete the topic at any
// time, so each step starts from the newest image.
type undoer struct {
	admin
	id      [16]byte
	name    string
	numbers int // for records, offsets and names
	writes  []undoneWrite
	offsets []int64 // that the group has tried to commit for the topic
	hasOne  bool    // one of the offsets was acknowledged

	producer    *producer // nil unless its next transaction can begin
	coordinator int
}

func (w *workloads) undoDeletions() {
	u := &undoer{admin: admin{w, w.namedStream("undelete")}}
	for u.pause(time.Second) && !w.draining.Load() {
		if u.id == [16]byte{} && !u.begin() {
			continue
		}
		u.use()
		u.deleteAndUndelete()
		if u.id != [16]byte{} {
			u.until("the undeleted topic is checked", u.check)
		}
	}
}

func (u *undoer) pause(most time.Duration) bool { return sleep(u.ctx, upTo(u.rng, most)) }
func (u *undoer) via() int                      { return u.anyBroker(u.rng) }

func (u *undoer) next() int {
	u.numbers++
	return u.numbers
}

// until repeats step until it succeeds. The faults end, so settle notices a step that never does.
func (u *undoer) until(what string, step func() error) {
	for u.ctx.Err() == nil {
		err := step()
		if err == nil {
			return
		}
		u.trace.notef("undoer: %s: %v", what, err)
		sleep(u.ctx, 200*time.Millisecond)
	}
}

func (u *undoer) begin() bool {
	u.name = fmt.Sprint(undoneTopic, u.next())
	u.writes = nil
	u.offsets = nil
	u.hasOne = false
	u.id, _ = u.create(u.via(), u.name, "disk.budget.exempt=true", "segment.ms=2000")
	return u.id != [16]byte{}
}

func (u *undoer) use() {
	for range 1 + u.rng.IntN(3) {
		_ = u.write(u.rng.Int32N(partitions), nil, new(mustShow))
	}
	if oneIn(u.rng, 2) {
		u.transact(u.id, func() {})
	}
	if oneIn(u.rng, 4) {
		u.grow()
	}
	offset := int64(u.next())
	u.offsets = append(u.offsets, offset)
	u.hasOne = u.commitOffset(u.id, offset) == nil || u.hasOne
}

// grow adds a partition. A long transaction follows, during which its leader may change.
func (u *undoer) grow() {
	if t := u.image().TopicByID(u.id); t != nil && len(t.Partitions) < 2*partitions {
		_, _ = ask[*kmsg.CreatePartitionsResponse](u.sim, u.via(), &kmsg.CreatePartitionsRequest{
			Version: 3, TimeoutMillis: 1000, Topics: []kmsg.CreatePartitionsRequestTopic{
				{Topic: t.Name, Count: int32(len(t.Partitions) + 1)},
			},
		})
	}
	u.transact(u.id, func() { u.pause(3 * time.Second) })
}

// write appends to the topic that has the name now, and notes the record if f is not nil.
func (u *undoer) write(partition int32, in *producer, f *fate) error {
	ctx, cancel := context.WithTimeout(u.ctx, 2*time.Second)
	defer cancel()
	t, err := u.topic(ctx, u.operator, u.via(), u.name)
	if err != nil {
		return err
	}
	if partition < 0 { // The last one may have been added after an undelete.
		partition = int32(len(t.Partitions) - 1)
	}
	if (t.TopicID == u.id) != (f != nil) || t.Partitions[partition].Leader < 0 {
		return errors.New("the node has another topic of that name, or no leader")
	}
	number := u.next()
	req := produceRequest(topicPartition{u.name, partition}, in, u.now(), protocol.Record{
		Headers: []protocol.Header{{Key: "write", Value: []byte(strconv.Itoa(number))}},
	})
	req.Version = 13
	req.Topics[0].TopicID = t.TopicID
	offset, err := produceAt(ctx, u.operator, int(t.Partitions[partition].Leader), req)
	if err == nil && f != nil {
		u.writes = append(u.writes, undoneWrite{partition, offset, number, f})
	}
	return err
}

func (u *undoer) findCoordinator(kind int8) (int, error) {
	found, err := ask[*kmsg.FindCoordinatorResponse](u.sim, u.via(),
		&kmsg.FindCoordinatorRequest{
			Version: 3, CoordinatorKey: undoneClient, CoordinatorType: kind,
		})
	if err := failure(found, err); err != nil {
		return 0, err
	}
	return int(found.NodeID), nil
}

func (u *undoer) initProducer() (err error) {
	u.coordinator, err = u.findCoordinator(1)
	if err != nil {
		return err
	}
	req := &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new(undoneClient), ProducerID: -1, ProducerEpoch: -1,
		TransactionTimeoutMillis: 4000,
	}
	init, err := ask[*kmsg.InitProducerIDResponse](u.sim, u.coordinator, req)
	if err := failure(init, err); err != nil {
		return err
	}
	u.producer = &producer{undoneClient, init.ProducerID, init.ProducerEpoch}
	return nil
}

// transact writes to the topic with an id, calls meanwhile, and ends the transaction in any way.
func (u *undoer) transact(id [16]byte, meanwhile func()) {
	if u.producer == nil && u.initProducer() != nil {
		meanwhile()
		return
	}
	in := u.producer
	u.producer = nil
	f := new(mustHide)
	noted := f
	if id != u.id {
		noted = nil
	}
	first := u.rng.Int32N(partitions - 1)
	err := errors.Join(u.write(first, in, noted), u.write(-1, in, noted))
	meanwhile()
	if oneIn(u.rng, 8) {
		return // It times out, or the next producer fences it.
	}
	commit := err == nil && !oneIn(u.rng, 3)
	if commit {
		*f = mayShow
	}
	end, err := ask[*kmsg.EndTxnResponse](u.sim, u.coordinator, &kmsg.EndTxnRequest{
		Version: 5, TransactionalID: in.name, ProducerID: in.id, ProducerEpoch: in.epoch,
		Commit: commit,
	})
	if failure(end, err) != nil {
		return
	}
	if commit {
		*f = mustShow
	}
	u.producer = &producer{in.name, end.ProducerID, end.ProducerEpoch}
}

func (u *undoer) commitOffset(id [16]byte, offset int64) error {
	coordinator, err := u.findCoordinator(0)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = 10
	req.Group = undoneClient
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		TopicID:    id,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
	}}
	return failure(ask[*kmsg.OffsetCommitResponse](u.sim, coordinator, req))
}

func (u *undoer) delete(id [16]byte) {
	u.until("a topic is deleted", func() error {
		if u.image().TopicByID(id) == nil {
			return nil
		}
		return failure(ask[*kmsg.DeleteTopicsResponse](u.sim, u.via(), &kmsg.DeleteTopicsRequest{
			Version: 6, TimeoutMillis: 1000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}},
		}))
	})
}

func (u *undoer) deleteAndUndelete() {
	u.transact(u.id, func() {
		u.delete(u.id)
		if oneIn(u.rng, 4) { // The transaction is still open, so the undelete must wait for it.
			_ = u.undelete()
		}
	})
	if oneIn(u.rng, 2) {
		u.useSuccessor()
	}
	u.pause(pick(u.rng, time.Millisecond, 3*time.Second))
	u.until("the topic is undeleted", u.undelete)
}

// useSuccessor lets the same producer and the same group use another topic of that name.
func (u *undoer) useSuccessor() {
	id, err := u.create(u.via(), u.name)
	if err != nil {
		return
	}
	u.transact(id, func() {})
	_ = u.commitOffset(id, int64(u.next()))
	if oneIn(u.rng, 3) {
		return
	}
	u.delete(id)
	if oneIn(u.rng, 2) {
		_ = u.purge(id)
	}
}

func (u *undoer) purge(id protocol.UUID) error {
	_, err := survey.PurgeTopic(u.ctx, u.sim.via(u.via()), report.PurgeRequest{ID: id.String()})
	return err
}

// anyOn reports whether one of the options is enabled.
func (u *undoer) anyOn(options ...string) bool {
	return slices.ContainsFunc(options, func(name string) bool { return u.on[name] })
}

// undelete returns nil once the topic exists, or is gone for a good reason.
func (u *undoer) undelete() error {
	im := u.image()
	if t := im.TopicByID(u.id); t != nil {
		u.name = t.Name
		return nil
	}
	if im.DeletedTopic(u.id) == nil {
		if !u.anyOn("budget", "logs-full", "disk-full") && !u.anyDiskWasFull.Load() {
			u.failf("the deleted topic %s is gone, although no disk needed the space", u.name)
		}
		u.id = [16]byte{}
		return nil
	}
	req := report.UndeleteRequest{ID: protocol.UUID(u.id).String(), As: u.name}
	if im.Topic(u.name) != nil || oneIn(u.rng, 4) {
		req.As = fmt.Sprint(undoneTopic, u.next())
	}
	r, err := survey.UndeleteTopic(u.ctx, u.sim.via(u.via()), req)
	u.trace.notef("undoer: undeleting %s as %s: %+v, %v", u.name, req.As, r, err)
	if err == nil && !r.Applied && r.Awaited == nil && u.draining.Load() {
		return u.giveUp(r.Gaps)
	}
	if t := u.image().TopicByID(u.id); t != nil {
		u.name = t.Name
		return nil
	}
	return errors.Join(errors.New("it is still deleted"), err)
}

// giveUp purges a topic that has gaps although all faults have ended.
func (u *undoer) giveUp(gaps []report.Gap) error {
	// A power failure may take a new partition's directory. No node can know that it was empty.
	gaps = slices.DeleteFunc(gaps, func(g report.Gap) bool {
		return u.on["cut-power"] && strings.Contains(g.Text, "no intact copy") &&
			!slices.ContainsFunc(u.writes,
				func(w undoneWrite) bool { return w.partition == g.Partition })
	})
	destroys := u.anyOn("logs-full", "disk-full", "writes-fail", "files-fail", "nodes", "replace",
		"emptied", "put-back", "short-log", "removed-replica", "last-leader-damaged",
		"copied-leader")
	if len(gaps) > 0 && !destroys && !u.anyDiskWasFull.Load() {
		u.failf("%s cannot be undeleted, although no fault has destroyed a copy: %v", u.name, gaps)
	}
	err := u.purge(u.id)
	if err == nil || u.image().DeletedTopic(u.id) == nil {
		u.id = [16]byte{}
		return nil
	}
	return err
}

// check compares the topic with what was acknowledged. An error means that it must be repeated.
func (u *undoer) check() error {
	if err := u.undelete(); err != nil || u.id == [16]byte{} {
		return err
	}
	im := u.image()
	t := im.TopicByID(u.id)
	if t == nil {
		return errors.New("a late request has deleted it")
	}
	if configs := im.Config(kmsg.ConfigResourceTypeTopic, t.Name); configs["segment.ms"] != "2000" {
		u.failf("the undeleted topic %s has the settings %v", t.Name, configs)
	}
	shown := map[*fate]map[bool]bool{}
	for i := range t.Partitions {
		entries, err := u.read(t, int32(i))
		if err != nil {
			return err
		}
		for _, w := range u.writes {
			if w.partition != int32(i) {
				continue
			}
			e, found := entries[w.offset]
			if !found || e.write != w.number || *w.fate != mayShow &&
				e.visible != (*w.fate == mustShow) {
				u.failf("%s-%d has %+v at the offset %d of write %d, whose fate is %d",
					t.Name, i, e, w.offset, w.number, *w.fate)
			}
			if shown[w.fate] == nil {
				shown[w.fate] = map[bool]bool{}
			}
			shown[w.fate][e.visible] = true
		}
	}
	for outcomes := range maps.Values(shown) {
		if len(outcomes) > 1 {
			u.failf("the undeleted topic %s shows a part of a transaction", t.Name)
		}
	}
	return u.checkOffset()
}

// read returns the records of a partition by offset, once it has no open transaction.
func (u *undoer) read(t *cluster.Topic, index int32) (map[int64]entry, error) {
	at := &t.Partitions[index]
	if at.Leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	var batches []protocol.Batch
	for next := int64(0); ; {
		req := kmsg.NewPtrFetchRequest()
		req.Version = 13
		req.SessionEpoch = -1
		from := kmsg.NewFetchRequestTopicPartition()
		from.Partition = index
		from.CurrentLeaderEpoch = at.LeaderEpoch
		from.FetchOffset = next
		from.PartitionMaxBytes = 1 << 24
		req.Topics = []kmsg.FetchRequestTopic{
			{TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{from}},
		}
		// A new leader lists no offset until its high watermark has caught up.
		if _, err := u.latest(int(at.Leader), topicPartition{t.Name, index}, 0); err != nil {
			return nil, err
		}
		resp, err := ask[*kmsg.FetchResponse](u.sim, int(at.Leader), req)
		if err := failure(resp, err); err != nil {
			return nil, err
		}
		more := splitBatches(resp.Topics[0].Partitions[0].RecordBatches)
		if len(more) == 0 {
			break
		}
		batches = append(batches, more...)
		next = more[len(more)-1].Header().LastOffset() + 1
	}
	entries, err := entriesOf(batches)
	byOffset := map[int64]entry{}
	for _, e := range entries {
		byOffset[e.offset] = e
	}
	return byOffset, err
}

func (u *undoer) checkOffset() error {
	coordinator, err := u.findCoordinator(0)
	if err != nil {
		return err
	}
	resp, err := ask[*kmsg.OffsetFetchResponse](u.sim, coordinator, &kmsg.OffsetFetchRequest{
		Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{{
			Group: undoneClient, MemberEpoch: -1,
			Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: u.id, Partitions: []int32{0}}},
		}},
	})
	if err := failure(resp, err); err != nil {
		return err
	}
	// A late commit may replace a newer one.
	offset := resp.Groups[0].Topics[0].Partitions[0].Offset
	if !slices.Contains(u.offsets, offset) && (offset != -1 || u.hasOne) {
		u.failf("the undeleted topic %s has the offset %d, and not one of %v", u.name, offset,
			u.offsets)
	}
	return nil
}
