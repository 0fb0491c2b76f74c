package cluster

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/flex"
)

// A replica that has stopped uncleanly may have lost any number of records: a snapshot of a running
// node looks just like a crash. So if no replica of a partition is known to be complete, the
// controller compares the logs and elects the longest. Each broker reports where its logs of the
// partitions without a leader end, in a tagged field of its heartbeats.
//
// The comparison waits for the last known ELR, whose members were complete until they stopped, and
// for every replica that runs. With an empty last known ELR, it waits for all replicas. A
// replica that cannot be read is awaited as if its broker were down, since it may have the most.

const (
	logEndsTag = featuresTag + 1
	// lineagesTag has the Lineage of each log end. A broker of v0.5.0 lacks the tag, and reports
	// only the partitions whose ELR and last known ELR are empty.
	lineagesTag = featuresTag + 3
)

// UnknownOffset is the Offset of a replica that is offline, although no record is known to be lost.
// Earlier releases ignore that replica, as they do a damaged one.
const UnknownOffset = -2

// A LogEnd is the position of a replica's last record.
type LogEnd struct {
	Epoch  int32 // of the last batch; -1 if there is none
	Offset int64 // the log end offset; -1 if the replica is damaged, or UnknownOffset
	Lineage
	// Unsynced means that a power loss could shorten the log. It is not sent to the controller.
	Unsynced bool
}

// A Lineage tells which shorter logs a log continues.
type Lineage struct {
	CommittedEpoch int32 // of the last batch below the high watermark; -1 if there is none
	PreviousEpoch  int32 // of the batches before those of the last epoch; -1 if there are none
	PreviousEnd    int64 // the offset at which those batches end
}

// covers reports whether the log of e, unless it is shorter, has each committed record of other. A
// later epoch alone does not show that. The records of a deposed leader may have been abandoned,
// while its successor has committed records of an earlier epoch at the same offsets.
func (e LogEnd) covers(other LogEnd) bool {
	return e.Epoch <= other.Epoch || other.Epoch < 0 || e.CommittedEpoch > other.Epoch ||
		e.PreviousEpoch == other.Epoch && e.PreviousEnd >= other.Offset
}

// longest returns the index of the first of the longest logs, or -1 if all are offline. Logs with
// records rank by their epoch first. An empty log wins if it ends later than the best of those:
// retention may have emptied it, and then every offset below its end is committed.
func longest(ends []LogEnd) int {
	index := -1
	best := LogEnd{Epoch: -1, Offset: -1}
	for i, e := range ends {
		if e.Epoch >= 0 && cmp.Or(cmp.Compare(e.Epoch, best.Epoch),
			cmp.Compare(e.Offset, best.Offset)) > 0 {
			index = i
			best = e
		}
	}
	for i, e := range ends {
		if e.Epoch < 0 && e.Offset > best.Offset {
			index = i
			best = e
		}
	}
	return index
}

// A logReport is valid during one leader epoch, in which the partition has no leader.
type logReport struct {
	leaderEpoch int32
	end         LogEnd
}

// logReports are those of one heartbeat.
type logReports struct {
	ends map[partitionID]logReport // nil if the sender's release reports none
	all  bool                      // see lineagesTag
}

// comparesLogs reports whether the next leader of p is the replica with the longest log.
func (p *Partition) comparesLogs() bool { return p.Leader == noLeader && len(p.ELR) == 0 }

// needsLogEnd reports whether the controller needs to know where a broker's log of p ends.
func (p *Partition) needsLogEnd(brokerID int32) bool {
	return p.Leader == noLeader && slices.Contains(p.Replicas, brokerID)
}

// ReportLogEnds adds to a heartbeat the log ends that the controller waits for, according to im.
// An election may complete a reassignment, which deletes other replicas. So the end of a moving
// partition is left out until the reconciler has synced its log.
func ReportLogEnds(
	req *kmsg.BrokerHeartbeatRequest, im *Image, end func(topicID [16]byte, index int32) LogEnd,
) {
	var w, lineages flex.Writer
	for t := range im.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if !p.needsLogEnd(req.BrokerID) {
				continue
			}
			if at := end(t.ID, int32(i)); !at.Unsynced || !p.Moving() {
				w.ID(t.ID)
				w.Int32(int32(i))
				w.Int32(p.LeaderEpoch)
				w.Int32(at.Epoch)
				w.Int64(at.Offset)
				lineages.Int32(at.CommittedEpoch)
				lineages.Int32(at.PreviousEpoch)
				lineages.Int64(at.PreviousEnd)
			}
		}
	}
	req.UnknownTags.Set(logEndsTag, w.Buf)
	req.UnknownTags.Set(lineagesTag, lineages.Buf)
}

// NeedsLogEnds reports whether the changes from old to im may have left a partition of the broker
// without a leader. The broker's next heartbeat is then due at once.
func (im *Image) NeedsLogEnds(old *Image, brokerID int32) bool {
	delta, ok := im.Since(old)
	return !ok || slices.ContainsFunc(delta.Topics, func(name string) bool {
		t := im.Topic(name)
		return t != nil && t.any(func(p *Partition) bool { return p.needsLogEnd(brokerID) })
	})
}

func logReportsOf(req *kmsg.BrokerHeartbeatRequest) (reports logReports) {
	var r, lineages flex.Reader
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		switch tag {
		case logEndsTag:
			r.Src = value
			reports.ends = map[partitionID]logReport{}
		case lineagesTag:
			lineages.Src = value
			reports.all = true
		}
	})
	for len(r.Src) > 0 && r.Err == nil {
		id := partitionID{r.ID(), r.Int32()}
		report := logReport{r.Int32(), LogEnd{Epoch: r.Int32(), Offset: r.Int64()}}
		if reports.all {
			report.end.Lineage = Lineage{lineages.Int32(), lineages.Int32(), lineages.Int64()}
		}
		if r.Err == nil && lineages.Err == nil {
			reports.ends[id] = report
		}
	}
	return reports
}

// electLongestLogs elects leaders for the partitions that s has reported, where that is possible.
func (d *decider) electLongestLogs(s *session) []record {
	if len(s.logs.ends) == 0 && s.logs.all {
		return nil
	}
	e := d.elector()
	for t := range e.im.Topics() {
		for i := range t.Partitions {
			if t.Partitions[i].Leader == noLeader {
				e.change(t, int32(i), changeRequest{})
			}
		}
	}
	return e.records
}

// A contest has the rules of one comparison of logs.
type contest struct {
	entrants []int32 // the replicas whose reports it waits for
	// sources are the replicas that may stand for the committed records. A replica that is being
	// added, for example, may have any part of them. Another entrant must cover the best source.
	sources []int32
	// patient makes the comparison wait for the sources that cannot be read.
	patient bool
}

// contestFor returns the rules for p. An unclean election waits for no stopped broker, and an
// operator's election not even for one that is starting.
func (e *elector) contestFor(p *Partition, cfg *config.Topic, w changeRequest) contest {
	available := filter(p.Replicas, func(id int32) bool { return e.available(p, id) })
	if w.election == uncleanLeader {
		return contest{entrants: available, sources: available}
	}
	running := union(available, filter(p.Replicas, e.d.runsBroker))
	switch {
	case cfg.UncleanLeaderElection:
		sources := union(union(p.ELR, p.LastKnownELR), p.original())
		return contest{entrants: running, sources: sources}
	case len(p.LastKnownELR) > 0:
		return contest{
			entrants: union(running, p.LastKnownELR), sources: p.LastKnownELR, patient: true,
		}
	}
	return contest{entrants: union(running, p.Replicas), sources: p.original(), patient: true}
}

// runsBroker reports whether a broker's process answers, even if it has not registered yet.
func (d *decider) runsBroker(id int32) bool {
	return d.runningBroker != nil && d.runningBroker(id) && !d.suspect(id)
}

// longestLog returns the replica of p that has won c. It returns noLeader while a report is missing
// or the winner is not available.
func (e *elector) longestLog(id partitionID, p *Partition, w changeRequest, c contest) int32 {
	ends := map[int32]LogEnd{}
	var mute []int32 // their release does not report this partition
	for _, replica := range c.entrants {
		b := e.im.Broker(replica)
		if b == nil || e.im.Offline(p, replica) {
			continue
		}
		s := e.d.sessions.find(b)
		report, ok := s.logs.ends[id]
		switch {
		case s.declaration != nil && (s.logs.ends == nil || !s.logs.all && p.hasELR()):
			mute = append(mute, replica)
		case !ok, report.leaderEpoch != p.LeaderEpoch, replica == w.broker && w.loss != lostNothing:
			return noLeader
		default:
			ends[replica] = report.end
		}
	}
	unreadable := func(id int32) bool {
		return !p.Withdrawn(id) && (e.im.Offline(p, id) || ends[id].Offset == UnknownOffset)
	}
	if c.patient && slices.ContainsFunc(c.sources, unreadable) {
		return noLeader
	}
	isSource := func(id int32) bool { return slices.Contains(c.sources, id) }
	winner := longestOf(filter(c.entrants, isSource), ends)
	switch {
	case winner != noLeader:
		source := ends[winner]
		covering := filter(c.entrants, func(id int32) bool { return ends[id].covers(source) })
		winner = longestOf(covering, ends)
	case slices.ContainsFunc(c.sources, func(id int32) bool { return e.im.Broker(id) != nil }):
		winner = firstOf(mute, isSource)
	default:
		winner = longestOf(c.entrants, ends)
	}
	if winner == noLeader || !e.available(p, winner) {
		return noLeader
	}
	return winner
}

// longestOf returns the first of the replicas with the longest log, or noLeader. It ignores the
// replicas that ends lacks.
func longestOf(replicas []int32, ends map[int32]LogEnd) int32 {
	var reported []int32
	var logs []LogEnd
	for _, id := range replicas {
		if end, ok := ends[id]; ok {
			reported = append(reported, id)
			logs = append(logs, end)
		}
	}
	if i := longest(logs); i >= 0 {
		return reported[i]
	}
	return noLeader
}
