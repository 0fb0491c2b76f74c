package topologytest

import (
	"encoding/base64"
	"slices"
	"time"

	"oncelog/topology"
	"oncelog/topology/internal/lane"
)

// Table returns the committed table of a stage, over all of its lanes. It fails the test if two
// lanes have the same key, which usually means that the input is not partitioned by that key.
func Table[S any](d *Driver, stage string) map[string]S {
	d.t.Helper()
	all := map[string]S{}
	for _, part := range Tables[S](d, stage) {
		for key, value := range part {
			if _, ok := all[key]; ok {
				d.t.Fatalf("stage %s has key %q in several lanes; route its input by that key "+
					"through a Between stream, or use Tables", stage, key)
			}
			all[key] = value
		}
	}
	return all
}

// Tables returns the committed table of each lane of a stage, by partition.
func Tables[S any](d *Driver, stage string) []map[string]S {
	d.t.Helper()
	var tables []map[string]S
	stream := topology.Topic[S](d.stage(stage).Log)
	for _, p := range d.broker.topics[stream.Name()] {
		values := map[string]S{}
		for _, r := range decode(d, stream, p) {
			values[r.Key] = r.Value
			if r.Tombstone {
				delete(values, r.Key)
			}
		}
		tables = append(tables, values)
	}
	return tables
}

// Records returns the committed records of a stream, partition by partition.
func Records[V any](d *Driver, s topology.Stream[V]) (records []topology.Record[V]) {
	d.t.Helper()
	for _, p := range d.broker.topics[s.Name()] {
		records = append(records, decode(d, s, p)...)
	}
	return records
}

func decode[V any](d *Driver, s topology.Stream[V], p *partition) (records []topology.Record[V]) {
	d.t.Helper()
	stored := slices.DeleteFunc(slices.Clone(p.records), lane.IsInternal)
	if d.plan.Bundled[s.Name()] > 0 {
		var err error
		stored, err = lane.Unbundle(stored)
		if err != nil {
			d.t.Fatalf("topic %s: %v", s.Name(), err)
		}
	}
	for _, r := range stored {
		record := topology.Record[V]{
			Key: string(r.Key), Offset: r.Offset, Time: time.UnixMilli(r.TimeMillis).UTC(),
			Tombstone: r.Value == nil,
		}
		if r.Headers != "" {
			text := base64.RawStdEncoding.AppendEncode(nil, []byte(r.Headers))
			record.Headers.UnmarshalText(text) // The text is the form of packed headers.
		}
		if !record.Tombstone {
			var err error
			record.Value, err = s.Decode(r.Value)
			if err != nil {
				d.t.Fatalf("topic %s, key %q: %v", s.Name(), r.Key, err)
			}
		}
		records = append(records, record)
	}
	return records
}

// A DeadLetter is an input record that a stage could not decode or process.
type DeadLetter struct {
	Key, Value string
	Headers    map[string]string // the record's own, and error, topic, partition, offset and batch
}

// DeadLetters returns the committed dead-letter records of a stage.
func (d *Driver) DeadLetters(stage string) (all []DeadLetter) {
	d.t.Helper()
	for _, p := range d.broker.topics[d.stage(stage).DeadLetterTopic] {
		for _, r := range p.records {
			letter := DeadLetter{string(r.Key), string(r.Value), map[string]string{}}
			for key, value := range r.Headers.All {
				letter.Headers[key] = string(value)
			}
			all = append(all, letter)
		}
	}
	return all
}

func (d *Driver) stage(name string) *lane.Stage {
	d.t.Helper()
	i := slices.IndexFunc(d.plan.Stages, func(s *lane.Stage) bool { return s.Name == name })
	if i < 0 {
		d.t.Fatalf("the topology has no stage %q", name)
	}
	return d.plan.Stages[i]
}
