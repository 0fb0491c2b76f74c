package cluster

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// If no replica of a partition is known to be complete, its last leader normally has the most
// records. That does not hold once a broker has found records missing. The partition then has no
// ISR, ELR or last known ELR. Each broker reports where its log of such a partition ends, in a
// tagged field of its heartbeats. The controller waits for all registered replicas, because any of
// them may have the most committed records, and elects the longest log.

const logEndsTag = featuresTag + 1

// A LogEnd is the position of a replica's last record.
type LogEnd struct {
	Epoch  int32 // of the last batch; -1 if there is none
	Offset int64 // the log end offset; -1 if the replica is offline
}

// longest returns the index of the first of the longest logs, or -1 if all are offline. Logs with
// records rank by their epoch first. An empty log wins if it ends later than the best of those:
// retention may have emptied it, and then every offset below its end is committed.
func longest(ends []LogEnd) int {
	index := -1
	best := LogEnd{-1, -1}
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

// comparesLogs reports whether p waits for the log ends of its replicas.
func (p *Partition) comparesLogs() bool {
	return p.Leader == noLeader && len(p.ISR) == 0 && !p.hasELR()
}

// ReportLogEnds adds to a heartbeat the log ends that the controller waits for, according to im.
func ReportLogEnds(
	req *kmsg.BrokerHeartbeatRequest, im *Image, end func(topicID [16]byte, index int32) LogEnd,
) {
	var w flex.Writer
	for t := range im.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.comparesLogs() && slices.Contains(p.Replicas, req.BrokerID) {
				at := end(t.ID, int32(i))
				w.ID(t.ID)
				w.Int32(int32(i))
				w.Int32(p.LeaderEpoch)
				w.Int32(at.Epoch)
				w.Int64(at.Offset)
			}
		}
	}
	req.UnknownTags.Set(logEndsTag, w.Buf)
}

// logEndsOf returns the reports of a heartbeat, or nil if its sender is of an earlier release.
func logEndsOf(req *kmsg.BrokerHeartbeatRequest) (ends map[partitionID]logReport) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != logEndsTag {
			return
		}
		ends = map[partitionID]logReport{}
		for r := (flex.Reader{Src: value}); len(r.Src) > 0 && r.Err == nil; {
			id := partitionID{r.ID(), r.Int32()}
			report := logReport{r.Int32(), LogEnd{r.Int32(), r.Int64()}}
			if r.Err == nil {
				ends[id] = report
			}
		}
	})
	return ends
}

// electLongestLogs elects leaders for the partitions that s has reported, where that is possible.
func (d *decider) electLongestLogs(s *session) []record {
	if len(s.logEnds) == 0 {
		return nil
	}
	e := d.elector()
	for t := range d.im.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.comparesLogs() {
				if id := d.longestLog(partitionID{t.ID, int32(i)}, p); id != noLeader {
					e.change(t, int32(i), changeRequest{election: longestLog, broker: id})
				}
			}
		}
	}
	return e.records
}

// longestLog returns the online replica of p with the longest log, or noLeader while a report is
// missing. A broker of an earlier release never reports, and its log counts as empty. A replica
// that is being added may have any part of the log, so it needs an original one to compare with.
func (d *decider) longestLog(id partitionID, p *Partition) int32 {
	var replicas []int32
	var ends []LogEnd
	var awaited, compared bool // an original replica is registered, and one is online
	for _, replica := range p.Replicas {
		b := d.im.Broker(replica)
		original := !slices.Contains(p.Adding, replica)
		awaited = awaited || original && b != nil
		if b == nil || d.im.Offline(p, replica) {
			continue
		}
		s := d.sessions.of(b)
		report, ok := s.logEnds[id]
		switch {
		case s.declaration != nil && s.logEnds == nil:
			report.end = LogEnd{Epoch: -1}
		case !ok || report.leaderEpoch != p.LeaderEpoch:
			return noLeader
		}
		replicas = append(replicas, replica)
		ends = append(ends, report.end)
		compared = compared || original && report.end.Offset >= 0
	}
	if i := longest(ends); i >= 0 && (compared || !awaited) {
		return replicas[i]
	}
	return noLeader
}
