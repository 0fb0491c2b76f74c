package mirror

import (
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
)

// A partition with too few replicas accepts records with acks=1 while its high watermark stands.
// The mirror cannot fetch those, and its samples look complete. So each pass over the settings
// reads the log end offsets, and a later pass compares them with a sample.

// commitTime is how long the source may take to commit a record.
const commitTime = 3 * time.Second

// An uncommitted follows the log end offsets of the source.
type uncommitted struct {
	read  *sample // with the log end offsets; nil before the first pass
	found notes   // by the last comparison
}

// noteUncommitted names the partitions whose last records the source does not commit.
func (d *director) noteUncommitted(c *settingsCopy) {
	u := &d.uncommitted
	if u.read != nil && d.last != nil && d.last.Time.Sub(u.read.Time) >= commitTime {
		u.found = nil
		eachPartition(d.link.node.Image(), func(t *cluster.Topic, k key) {
			if d.last.Ends.has(k) && u.read.Ends.of(k) > d.last.Ends.of(k) {
				u.found.add(t.Name, k.Index, "its last records, which the source has not "+
					"committed, as with too few replicas. A producer with acks=1 takes them for "+
					"written")
			}
		})
		u.read = nil
	}
	if u.read == nil {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.layout.topics)), cluster.IsInternal)
		ends := d.link.source.knownEnds(c.ctx, c.layout, names, asDebugger)
		u.read = &sample{Ends: ends, Time: time.Now()}
	}
	c.found.notCopied = append(c.found.notCopied, u.found...)
}
