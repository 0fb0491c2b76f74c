package cluster

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

const (
	loadTag  = featuresTag + 2
	usageTag = featuresTag + 5
)

// A Load is what a broker tells the balancer, in a tagged field of some heartbeats.
type Load struct {
	Capacity   int64 // of its disks; 0 if unknown
	Limit      int64 // the bytes to which its replicas may grow by reassignments
	Pace       int64 // the bytes per second to which it limits copies, or 0
	Partitions []PartitionLoad
	Usage      *Usage // nil from v0.5.0
}

// A Usage describes all replicas of a broker. It has a tagged field of its own.
type Usage struct {
	Bytes    int64
	Budgeted bool // the broker has a disk budget
	AtBudget bool // that budget deletes records, or soon will
	Trimmed  []TrimmedReplica
	Headroom int64 // the bytes beyond Load.Limit for lost or missing replicas
}

// A TrimmedReplica is a follower whose log starts later than that of its leader.
type TrimmedReplica struct {
	TopicID [16]byte
	Index   int32
}

// A PartitionLoad describes a partition that the broker leads.
type PartitionLoad struct {
	TopicID     [16]byte
	Index       int32
	Bytes, Rate int64 // Rate is in bytes per second
}

// Put adds l to a heartbeat.
func (l *Load) Put(req *kmsg.BrokerHeartbeatRequest) {
	var w flex.Writer
	w.Int64(l.Capacity)
	w.Int64(l.Limit)
	w.Int64(l.Pace)
	for _, p := range l.Partitions {
		w.ID(p.TopicID)
		w.Int32(p.Index)
		w.Uvarint(int(p.Bytes))
		w.Uvarint(int(p.Rate))
	}
	req.UnknownTags.Set(loadTag, w.Buf)
	if l.Usage != nil {
		req.UnknownTags.Set(usageTag, l.Usage.encode())
	}
}

func (u *Usage) encode() []byte {
	var w flex.Writer
	w.Int64(u.Bytes)
	w.Bool(u.Budgeted)
	w.Bool(u.AtBudget)
	w.Count(len(u.Trimmed))
	for _, p := range u.Trimmed {
		w.ID(p.TopicID)
		w.Int32(p.Index)
	}
	w.Int64(u.Headroom)
	return w.Buf
}

// usageOf returns the usage in a heartbeat, or nil. A later release may append fields.
func usageOf(req *kmsg.BrokerHeartbeatRequest) (u *Usage) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != usageTag {
			return
		}
		r := flex.Reader{Src: value}
		u = &Usage{Bytes: min(max(r.Int64(), 0), 1<<60), Budgeted: r.Bool(), AtBudget: r.Bool()}
		for range r.Count(16 + 4) {
			u.Trimmed = append(u.Trimmed, TrimmedReplica{r.ID(), r.Int32()})
		}
		u.Headroom = min(max(r.Int64(), 0), 1<<60)
		if r.Err != nil {
			u = nil
		}
	})
	return u
}

// loadOf returns the load in a heartbeat, or nil.
func loadOf(req *kmsg.BrokerHeartbeatRequest) (l *Load) {
	const limit = 1 << 46 // the sums of a plan must not overflow
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != loadTag {
			return
		}
		r := flex.Reader{Src: value}
		l = &Load{Capacity: max(r.Int64(), 0), Limit: max(r.Int64(), 0), Pace: r.Int64()}
		l.Usage = usageOf(req)
		for len(r.Src) > 0 && r.Err == nil {
			l.Partitions = append(l.Partitions, PartitionLoad{
				r.ID(), r.Int32(), int64(min(r.Uvarint(), limit)), int64(min(r.Uvarint(), limit)),
			})
		}
		if r.Err != nil {
			l = nil
		}
	})
	return l
}
