package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/raftstore"
)

// Salvage returns the readable part of damaged metadata: the newest intact snapshot and every later
// entry with a valid checksum. complete reports whether nothing is missing. Salvage modifies no
// file.
func Salvage(dir string) (im *Image, complete bool, err error) {
	machine := newFSM()
	commands, complete, err := raftstore.Salvage(dir, machine)
	if err != nil {
		return nil, false, err
	}
	im = machine.publisher.image.Load()
	for _, l := range commands {
		term, records, err := decodeEntry(l.Data)
		if err != nil {
			return nil, false, fmt.Errorf("metadata entry %d is from a newer release: %w",
				l.Index, err)
		}
		if term != l.Term {
			continue
		}
		if next, err := im.replay(int64(l.Index), records); err == nil {
			im = next
			continue
		}
		for _, rec := range records {
			if next, err := im.replay(int64(l.Index), []record{rec}); err == nil {
				im = next
			} else {
				complete = false // the record depends on a lost entry
			}
		}
	}
	return im, complete && im.ClusterID != "", nil
}

// HasHadTopic reports whether the metadata of a stopped node has ever had a topic of clients. It is
// also true if the log no longer tells. It modifies no file.
func HasHadTopic(dir string) (bool, error) {
	machine := newFSM()
	commands, complete, err := raftstore.Salvage(dir, machine)
	if err != nil || !complete || machine.publisher.image.Load().ClusterID != "" {
		return true, err
	}
	for _, l := range commands {
		_, records, err := decodeEntry(l.Data)
		if err != nil || slices.ContainsFunc(records, func(rec record) bool {
			t, isTopic := rec.(topicRecord)
			return isTopic && !IsInternal(t.name)
		}) {
			return true, err
		}
	}
	return false, nil
}

// Rebuild replaces the metadata in o.Dir. Topics come from a, and everything else from salvaged,
// except brokers, which register again. It returns the directory that now holds the old files. An
// interrupted Rebuild can be run again.
func Rebuild(ctx context.Context, o Options, salvaged *Image, a Adoption) (kept string, err error) {
	return raftstore.Replace(o.Dir, func(tmp string) error {
		o.Dir = tmp
		c, err := Open(o)
		if err != nil {
			return err
		}
		err = c.propose(ctx, func(d *decider) (records []record) {
			if salvaged.ClusterID == "" {
				records = d.format(a.ClusterID)
			}
			records = slices.Concat(records,
				slices.DeleteFunc(salvaged.records(), isTopicOrBrokerRecord))
			if salvaged.usesBucket() {
				records = append(records, salvaged.afterTakeover(time.Now()))
			}
			return records
		})
		if err == nil {
			err = c.Adopt(ctx, a)
		}
		return errors.Join(err, c.Close())
	})
}

func isTopicOrBrokerRecord(rec record) bool {
	switch rec := rec.(type) {
	case topicRecord, brokerRecord:
		return true
	case configRecord:
		return rec.resource == kmsg.ConfigResourceTypeTopic
	}
	return false
}
