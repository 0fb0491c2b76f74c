package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ElectLeaders handles an ElectLeaders request.
func (c *Controller) ElectLeaders(
	ctx context.Context, req *kmsg.ElectLeadersRequest,
) *kmsg.ElectLeadersResponse {
	if req.TimeoutMillis <= 0 {
		return failElectLeaders(req, kerr.RequestTimedOut)
	}
	if req.ElectionType != electPreferred && req.ElectionType != electUnclean {
		return failElectLeaders(req,
			reject(kerr.InvalidRequest, "Unknown election type %d", req.ElectionType))
	}
	resp, err := proposeResult(ctx, c, func(d *decider) (*kmsg.ElectLeadersResponse, []record) {
		return d.electLeaders(req)
	})
	if err != nil {
		return failElectLeaders(req, err)
	}
	return resp
}

const (
	electPreferred int8 = 0
	electUnclean   int8 = 1
)

func failElectLeaders(req *kmsg.ElectLeadersRequest, err error) *kmsg.ElectLeadersResponse {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	if req.Topics == nil || len(req.Topics) > 0 {
		resp.ErrorCode, _ = codeAndMessage(err)
	}
	for _, t := range req.Topics {
		rt := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			rt.Partitions = append(rt.Partitions, electionResult(index, err))
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func electionResult(index int32, err error) kmsg.ElectLeadersResponseTopicPartition {
	p := kmsg.ElectLeadersResponseTopicPartition{Partition: index}
	p.ErrorCode, p.ErrorMessage = codeAndMessage(err)
	return p
}

// electLeaders runs the requested elections. If the request covers all partitions, the response
// omits those that need no election.
func (d *decider) electLeaders(
	req *kmsg.ElectLeadersRequest,
) (*kmsg.ElectLeadersResponse, []record) {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	e := d.elector()
	for _, t := range req.Topics {
		rt := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			rt.Partitions = append(rt.Partitions,
				electionResult(index, e.elect(t.Topic, index, req.ElectionType)))
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if req.Topics != nil {
		return resp, e.records
	}
	for t := range d.im.Topics() {
		rt := kmsg.ElectLeadersResponseTopic{Topic: t.Name}
		for i := range t.Partitions {
			result := electionResult(int32(i), e.elect(t.Name, int32(i), req.ElectionType))
			if result.ErrorCode != kerr.ElectionNotNeeded.Code {
				rt.Partitions = append(rt.Partitions, result)
			}
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, e.records
}

func (e *elector) elect(topic string, index int32, kind int8) error {
	t := e.im.Topic(topic)
	if t == nil {
		return reject(kerr.UnknownTopicOrPartition, "No such topic as %s", topic)
	}
	if index < 0 || int(index) >= len(t.Partitions) {
		return reject(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", topic, index)
	}
	p := &t.Partitions[index]
	w := changeRequest{election: uncleanLeader}
	if kind == electPreferred {
		w.election = preferredLeader
	}
	switch leader := e.next(t, index, w).Leader; {
	case kind == electPreferred && p.Leader == p.Replicas[0], kind == electUnclean && p.Leader >= 0,
		e.changed[partitionID{t.ID, index}]:
		return reject(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	case kind == electPreferred && leader != p.Replicas[0]:
		return reject(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available.")
	case leader == noLeader:
		return reject(kerr.EligibleLeadersNotAvailable,
			"Eligible topic partition leaders are not available.")
	}
	e.changeOnce(t, index, w)
	return nil
}

// balanceLeaders returns each partition to its first replica, if that is in sync.
func (d *decider) balanceLeaders() []record {
	return d.elector().changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{election: preferredLeader},
			p.Leader != p.Replicas[0] && slices.Contains(p.ISR, p.Replicas[0])
	})
}

// electUnclean elects leaders for the partitions that have none and allow unclean elections.
func (d *decider) electUnclean() []record {
	e := d.elector()
	return e.changeAll(func(t *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{}, p.Leader == noLeader && e.config(t).UncleanLeaderElection
	})
}

// withElections returns configs, followed by the changes of partitions that they cause.
func (d *decider) withElections(configs []record) []record {
	if !slices.ContainsFunc(configs, affectsElections) {
		return configs
	}
	edit := d.im.edit(d.im.Index)
	for _, rec := range configs {
		if c, ok := rec.(configRecord); ok {
			edit.replayConfig(c)
		}
	}
	before := d.elector()
	after := d.elector()
	after.im = *edit.commit()
	after.records = configs
	for t := range d.im.Topics() {
		was := before.config(t).MinInsyncReplicas
		is := after.config(t).MinInsyncReplicas
		if was != is &&
			t.any(func(p *Partition) bool { return p.Leader != noLeader && len(p.ELR) > 0 }) {
			after.records = append(after.records, clearELR(t)...)
		}
		if was < is {
			after.records = append(after.records, fenceProposals(t)...)
		}
	}
	return after.changeAll(func(t *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{}, p.Leader == noLeader && after.config(t).UncleanLeaderElection
	})
}

func affectsElections(rec record) bool {
	c, ok := rec.(configRecord)
	return ok && (c.key == minInsyncReplicas || c.key == uncleanLeaderElection)
}

// clearELR returns the records for a change of min.insync.replicas, after which a leader may commit
// records that the ELR lacks. A partition without a leader commits nothing. It keeps its lists,
// without which it would need an unclean election.
func clearELR(t *Topic) []record {
	records := []record{clearELRRecord{t.Name}}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		cleared := t.Partitions[i]
		cleared.ELR = nil
		cleared.LastKnownELR = nil
		rec, differs := difference(t.ID, int32(i), &cleared, p)
		if differs && p.Leader == noLeader {
			records = append(records, rec)
		}
	}
	return records
}

// fenceProposals raises the partition epochs when min.insync.replicas rises. A leader learns of a
// smaller ISR from the response to its proposal, which may overtake its image. With the old minimum
// it would then commit records that the ELR lacks.
func fenceProposals(t *Topic) (records []record) {
	for i := range t.Partitions {
		if p := &t.Partitions[i]; len(p.ISR) > 1 {
			unchanged, _ := difference(t.ID, int32(i), p, p)
			records = append(records, unchanged)
		}
	}
	return records
}
