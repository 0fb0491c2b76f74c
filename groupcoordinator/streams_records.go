package groupcoordinator

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/internal/flex"
)

var streamsTypes = recordTypes{
	kind:  kindStreams,
	epoch: 17, member: 19, targetEpoch: 20, target: 21, current: 22,
	stable: streamsStable,
}

const keyStreamsTopology = 23

// unknownSince stands for the assignment epoch of an active task whose record has none. It is later
// than every epoch, and the next reconciliation lowers it to the member's.
const unknownSince = math.MaxInt32

func (g *streamsGroup) topologyRecord(d *streamstopology.Definition) coordinator.KeyValue {
	return modernRecord(keyStreamsTopology, g.id, "", func(w *flex.Writer) {
		streamstopology.Write(w, d)
	})
}

func (g *streamsGroup) epochRecord(epoch int32, hash int64, b streamsBasis) coordinator.KeyValue {
	return modernRecord(streamsTypes.epoch, g.id, "", func(w *flex.Writer) {
		w.Int32(epoch)
		w.Int64(hash)
		w.Tags()
		w.Tag(0, b.validated != -1, func() { w.Int32(b.validated) })
		w.Tag(1, b.configs != nil, func() { writePairs(w, b.configs) })
		w.Tag(2, b.described != -1, func() { w.Int32(b.described) })
		w.Tag(3, b.undescribed != -1, func() { w.Int32(b.undescribed) })
	})
}

func (g *streamsGroup) readEpoch(r *flex.Reader) (hash int64) {
	hash = r.Int64()
	g.basis = streamsBasis{validated: -1, described: -1, undescribed: -1}
	r.Tags(func(tag uint64) bool {
		switch tag {
		case 0:
			g.basis.validated = r.Int32()
		case 1:
			if !r.Null() {
				g.basis.configs = readPairs(r)
			}
		case 2:
			g.basis.described = r.Int32()
		case 3:
			g.basis.undescribed = r.Int32()
		}
		return tag <= 3
	})
	return hash
}

func writePairs(w *flex.Writer, pairs map[string]string) {
	flex.WriteList(w, sortedKeys(pairs), func(key string) {
		w.Text(key)
		w.Text(pairs[key])
		w.Tags()
	})
}

func readPairs(r *flex.Reader) map[string]string {
	pairs := map[string]string{}
	for range r.Count(3) {
		key := r.Text()
		pairs[key] = r.Text()
		r.Tags(nil)
	}
	return pairs
}

func (*streamsGroup) writeDetails(w *flex.Writer, instanceID *string, d streamsDetails) {
	w.Optional(instanceID)
	w.Optional(d.rackID)
	w.Text(d.client.ID)
	w.Text(d.client.Host)
	w.Int32(d.rebalanceTimeoutMillis)
	w.Int32(d.topologyEpoch)
	w.Text(d.processID)
	if d.endpoint == nil {
		w.Byte(0xff)
	} else {
		w.Byte(1)
		w.Text(d.endpoint.Host)
		w.Int16(int16(d.endpoint.Port))
		w.Tags()
	}
	writePairs(w, d.tags)
	w.Tags()
}

func (*streamsGroup) readDetails(r *flex.Reader) (instanceID *string, d streamsDetails) {
	instanceID = r.Optional()
	d.rackID = r.Optional()
	d.client = Client{ID: r.Text(), Host: r.Text()}
	d.rebalanceTimeoutMillis = r.Int32()
	d.topologyEpoch = r.Int32()
	d.processID = r.Text()
	if int8(r.Byte()) >= 0 {
		d.endpoint = &kmsg.Endpoint{Host: r.Text(), Port: uint16(r.Int16())}
		r.Tags(nil)
	}
	d.tags = readPairs(r)
	r.Tags(nil)
	return instanceID, d
}

func (*streamsGroup) writeTarget(w *flex.Writer, target taskSet) {
	for _, role := range taskRoles {
		flex.WriteList(w, target.list(role), func(t kmsg.TaskIDs) {
			w.Text(t.SubtopologyID)
			w.Int32s(t.Partitions)
			w.Tags()
		})
	}
	w.Tags()
}

func (*streamsGroup) readTarget(r *flex.Reader) taskSet {
	defer r.Tags(nil)
	return readTasks(r)
}

func (*streamsGroup) writeCurrent(w *flex.Writer, current streamsTasks) {
	for _, set := range []taskSet{current.assigned, current.revoking} {
		for _, role := range taskRoles {
			flex.WriteList(w, set.list(role), func(t kmsg.TaskIDs) {
				w.Text(t.SubtopologyID)
				w.Int32s(t.Partitions)
				w.Tags()
				w.Tag(0, role == activeRole, func() {
					flex.WriteList(w, t.Partitions, func(p int32) {
						w.Int32(set[taskOf(t.SubtopologyID, p)].since)
					})
				})
			})
		}
	}
	w.Tags()
}

func (*streamsGroup) readCurrent(r *flex.Reader) streamsTasks {
	defer r.Tags(nil)
	return streamsTasks{assigned: readTasks(r), revoking: readTasks(r)}
}

// readTasks reads one list of tasks for each role.
func readTasks(r *flex.Reader) taskSet {
	set := taskSet{}
	for _, role := range taskRoles {
		for range r.Count(3) {
			id := r.Text()
			partitions := r.Int32s()
			var epochs []int32
			r.Tags(func(tag uint64) bool {
				if tag == 0 && !r.Null() {
					epochs = r.Int32s()
				}
				return tag == 0
			})
			for i, p := range partitions {
				h := taskClaim{role: role}
				if role == activeRole && len(epochs) == len(partitions) {
					h.since = epochs[i]
				} else if role == activeRole {
					h.since = unknownSince
				}
				set[taskOf(id, p)] = h
			}
		}
	}
	return set
}
