package cluster

import "slices"

// After a fork, a recovery keeps the logs of its own history. But if only the other history had a
// replica that counted as complete, either side may have more: one had fallen behind, and the
// other's disk may have gone back. The other side is then contested, until all replicas have
// reported their log ends. Epochs cannot be compared across histories, so the highest offset wins,
// and the replicas of the losing side are overruled.

func (p *Partition) isContested() bool { return slices.Contains(p.Directories, ContestedDirectory) }

// settleContest returns the assignment that ends the contest of p, or nil while a report is
// missing. An operator's election does not wait for the brokers that are down, or for the replicas
// that cannot be read.
func (e *elector) settleContest(id partitionID, p *Partition, kind election) *assignment {
	own := int64(-1)
	other := int64(-1)
	for _, replica := range p.Replicas {
		b := e.im.Broker(replica)
		if b == nil || kind == uncleanLeader && !b.active() {
			continue
		}
		report, ok := e.d.sessions.find(b).logs.ends[id]
		switch {
		case !ok || report.leaderEpoch != p.LeaderEpoch:
			return nil
		case report.end.Offset == UnknownOffset && kind != uncleanLeader &&
			(!p.Withdrawn(replica) || p.Directory(replica) == ContestedDirectory):
			return nil
		case p.Directory(replica) == ContestedDirectory:
			other = max(other, report.end.Offset)
		case !p.Withdrawn(replica):
			own = max(own, report.end.Offset)
		}
	}
	if max(own, other) < 0 {
		return nil
	}
	a := p.settledOn(p.Replicas)
	for i, dir := range a.directories {
		if (dir == ContestedDirectory) != (other > own) {
			a.directories[i] = OverruledDirectory
		} else if dir == ContestedDirectory {
			a.directories[i] = [16]byte{} // its broker reports the real one
		}
	}
	return a
}
