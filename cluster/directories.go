package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Each replica is assigned to one log directory of its broker, by directory id. A new replica goes
// to the directory with the fewest replicas and stays there. While that directory is unusable the
// replica is offline, and a partition without another replica has no leader.

// Reserved directory ids. A replica in one of them is offline.
var (
	// LostDirectory is Kafka's id for a replica that has failed.
	LostDirectory = [16]byte{15: 1}
	// DiscardedDirectory makes the broker replace its replica with a new copy. The replica stops
	// being eligible to lead, so the assignment is ignored unless two other replicas are in sync.
	// For a replica in LostDirectory, one is enough.
	DiscardedDirectory = [16]byte{15: 3}
	// OverruledDirectory is like DiscardedDirectory, for a replica of another history than that of
	// the others. Only a recovery assigns it. The broker keeps the old files.
	OverruledDirectory = [16]byte{15: 4}
	// ContestedDirectory is like OverruledDirectory once another replica leads; see contested.go.
	ContestedDirectory = [16]byte{15: 5}
)

// HasSubstitute reports whether a broker other than the given one has an available replica of p
// with all committed records.
func (im *Image) HasSubstitute(p *Partition, brokerID int32) bool {
	return slices.ContainsFunc(union(p.ISR, p.ELR), func(id int32) bool {
		b := im.Broker(id)
		return id != brokerID && b != nil && b.active() && b.canUse(p.Directory(id))
	})
}

// Directory returns the id of the log directory of a broker's replica, or zero if it is unknown.
func (p *Partition) Directory(brokerID int32) [16]byte {
	if i := slices.Index(p.Replicas, brokerID); i >= 0 && i < len(p.Directories) {
		return p.Directories[i]
	}
	return [16]byte{}
}

// Withdrawn reports whether a broker's replica is in a reserved directory.
func (p *Partition) Withdrawn(brokerID int32) bool {
	dir := p.Directory(brokerID)
	return dir == LostDirectory || dir == DiscardedDirectory || p.Overruled(brokerID)
}

// Overruled reports whether a broker's replica must not be mixed with the others.
func (p *Partition) Overruled(brokerID int32) bool {
	dir := p.Directory(brokerID)
	return dir == OverruledDirectory || dir == ContestedDirectory
}

// setDirectory replaces the list of directories with one in which the broker's replica is in dir.
func (p *Partition) setDirectory(brokerID int32, dir [16]byte) {
	directories := make([][16]byte, len(p.Replicas))
	copy(directories, p.Directories)
	directories[slices.Index(p.Replicas, brokerID)] = dir
	p.Directories = directories
}

// canUse reports whether b can use the log directory dir. An unassigned directory counts as usable.
func (b *Broker) canUse(dir [16]byte) bool {
	return dir == [16]byte{} || len(b.LogDirs) == 0 || slices.Contains(b.LogDirs, dir)
}

// Offline reports whether a broker's replica of p is in an unusable log directory.
func (im *Image) Offline(p *Partition, brokerID int32) bool {
	b := im.Broker(brokerID)
	return b != nil && !b.canUse(p.Directory(brokerID))
}

// compareDirectories reports whether b has a log directory that is new to the image, and whether it
// has a known one. The replicas identify the directories of a broker that was unregistered.
func (im *Image) compareDirectories(b *Broker) (added, kept bool) {
	known := map[[16]byte]bool{}
	if old := im.Broker(b.ID); old != nil {
		for _, dir := range old.LogDirs {
			known[dir] = true
		}
	}
	for t := range im.Topics() {
		for i := range t.Partitions {
			known[t.Partitions[i].Directory(b.ID)] = true
		}
	}
	for _, dir := range b.LogDirs {
		added = added || !known[dir]
		kept = kept || known[dir]
	}
	return added, kept
}

// Placement identifies the log directory that holds a replica.
type Placement struct {
	TopicID   [16]byte
	Index     int32
	Directory [16]byte
}

// AssignDirectories records the log directories of a broker's replicas. It ignores partitions that
// no longer exist or have no replica on that broker. The zero id reports that a replica in a
// reserved directory does not exist: it counts as having lost everything, and gets a directory.
func (c *Controller) AssignDirectories(
	ctx context.Context, brokerID int32, placements []Placement,
) error {
	placements = slices.Clone(placements)
	return c.propose(ctx, func(d *decider) []record {
		return d.assignDirectories(brokerID, placements)
	})
}

func (d *decider) assignDirectories(brokerID int32, placements []Placement) []record {
	e := d.elector()
	for _, a := range placements {
		t := d.im.TopicByID(a.TopicID)
		if t == nil || a.Index < 0 || int(a.Index) >= len(t.Partitions) {
			continue
		}
		p := &t.Partitions[a.Index]
		w := changeRequest{broker: brokerID, directory: &a.Directory}
		if a.Directory == DiscardedDirectory {
			others := len(without(p.ISR, brokerID))
			if others == 0 || others == 1 && p.Directory(brokerID) != LostDirectory {
				continue
			}
			w.loss = lostAll
		}
		if b := d.im.Broker(brokerID); a.Directory == [16]byte{} && b != nil {
			if !p.Withdrawn(brokerID) {
				continue
			}
			w.loss = lostAll
			w.directory = new(d.directoryFor(b))
		}
		if slices.Contains(p.Replicas, brokerID) && p.Directory(brokerID) != a.Directory &&
			!e.changed[partitionID{t.ID, a.Index}] {
			e.changeOnce(t, a.Index, w)
		}
	}
	return e.records
}

// SetLogDirs records which log directories a broker can use.
func (c *Controller) SetLogDirs(
	ctx context.Context, brokerID int32, brokerEpoch int64, dirs [][16]byte,
) error {
	dirs = slices.Clone(dirs)
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.setLogDirs(brokerID, brokerEpoch, dirs)
	})
}

func (d *decider) setLogDirs(brokerID int32, brokerEpoch int64, dirs [][16]byte) ([]record, error) {
	b := d.im.Broker(brokerID)
	switch {
	case b == nil:
		return nil, kerr.BrokerIDNotRegistered
	case b.Epoch != brokerEpoch:
		return nil, kerr.StaleBrokerEpoch
	case len(dirs) == 0:
		return nil, reject(kerr.InvalidRequest, "Broker %d has no log directory left", brokerID)
	case slices.Equal(b.LogDirs, dirs):
		return nil, nil
	}
	return d.changeBroker(b, brokerChangeRecord{logDirs: dirs}), nil
}

// directoryFor chooses the directory of a new replica: the first usable one with the fewest
// replicas. It is cordoned only if all are.
func (d *decider) directoryFor(b *Broker) [16]byte {
	dirs := b.uncordoned()
	if len(dirs) == 0 {
		dirs = b.LogDirs
	}
	switch len(dirs) {
	case 0:
		return [16]byte{}
	case 1:
		return dirs[0]
	}
	if d.replicasPerDir == nil {
		d.replicasPerDir = map[[16]byte]int{}
		for t := range d.im.Topics() {
			for i := range t.Partitions {
				for _, dir := range t.Partitions[i].Directories {
					d.replicasPerDir[dir]++
				}
			}
		}
	}
	best := slices.MinFunc(dirs, func(x, y [16]byte) int {
		return d.replicasPerDir[x] - d.replicasPerDir[y]
	})
	d.replicasPerDir[best]++
	return best
}
