package topologytest

import (
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/lane"
)

// broker holds topics in memory. It stores committed records only; markers and aborted records
// leave gaps in the offsets.
type broker struct {
	rand        *rand.Rand
	topics      map[string][]*partition
	clock       time.Time // only Advance moves it
	nowMillis   int64     // the last timestamp, which is never behind the clock
	partitioner kgo.TopicPartitioner
	probe       kgo.Record   // the argument of partitioner
	written     []*partition // partitions whose last record has no marker yet
}

type partition struct {
	records []lane.Record
	end     int64
	open    bool // listed in broker.written
	isInput bool
}

func newBroker(r *rand.Rand) *broker {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	return &broker{
		rand: r, topics: map[string][]*partition{}, clock: start, nowMillis: start.UnixMilli(),
		partitioner: kgo.StickyKeyPartitioner(nil).ForTopic(""),
	}
}

// oneIn reports true with probability 1/n.
func (b *broker) oneIn(n int) bool { return b.rand.IntN(n) == 0 }

// topic returns a topic. It creates a missing one with the given number of partitions.
func (b *broker) topic(name string, partitions int) []*partition {
	topic := b.topics[name]
	if topic == nil {
		for range partitions {
			topic = append(topic, new(partition))
		}
		b.topics[name] = topic
	}
	return topic
}

// append stores m, which must not change afterwards, and returns its offset.
func (b *broker) append(m lane.Message) (offset int64) {
	targets := b.topic(m.Topic, defaultPartitions)
	if m.Partition == lane.ByKey {
		b.probe.Key = m.Key
		targets = targets[b.partitioner.Partition(&b.probe, len(targets)):][:1]
	} else if m.Partition != lane.AllPartitions {
		targets = targets[m.Partition:][:1]
	}
	b.nowMillis++
	r := lane.Record{Key: m.Key, Value: m.Value, TimeMillis: b.nowMillis, Headers: m.Headers}
	if !m.Time.IsZero() {
		r.TimeMillis = m.Time.UnixMilli()
	}
	for _, p := range targets {
		if len(p.records) == cap(p.records) {
			p.records = slices.Grow(p.records, len(p.records)) // append alone copies too often
		}
		r.Offset = p.end
		p.records = append(p.records, r)
		p.end++
		if !p.open {
			p.open = true
			b.written = append(b.written, p)
		}
	}
	return r.Offset
}

// commit stores a transaction and returns the offset of its last message.
func (b *broker) commit(out *lane.Outbox) (last int64) {
	for m := range out.Detach().All {
		last = b.append(m)
	}
	for _, p := range b.written {
		p.open = false
		p.end++
	}
	b.written = b.written[:0]
	return last
}

// read returns between one and limit records, or only markers.
func (p *partition) read(r *rand.Rand, from int64, limit int) lane.Chunk {
	first := sort.Search(len(p.records), func(i int) bool { return p.records[i].Offset >= from })
	rest := p.records[first:]
	chunk := lane.Chunk{Next: p.end, End: p.end}
	if len(rest) > 0 {
		n := 1 + r.IntN(min(len(rest), limit))>>r.IntN(3)
		chunk.Records = slices.Clone(rest[:n])
		if n < len(rest) || r.IntN(4) == 0 {
			chunk.Next = rest[n-1].Offset + 1
		}
	}
	return chunk
}

// compact keeps the last record of each key, and drops tombstones.
func (p *partition) compact() {
	latest := make(map[string]int64)
	for _, r := range p.records {
		latest[string(r.Key)] = r.Offset
	}
	p.records = slices.DeleteFunc(p.records, func(r lane.Record) bool {
		return r.Value == nil || latest[string(r.Key)] != r.Offset
	})
}
