package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/protocol"
)

// kafkaMetadata is the importable state in a KRaft metadata log.
type kafkaMetadata struct {
	topics         map[protocol.UUID]*kafkaTopic
	configs        map[string]map[string]string // of topics, by name
	groupConfigs   map[string]map[string]string
	nextProducerID int64
	access         kafkaAccess
	skipped        map[string]int // number of records that are not imported, by kind
}

type kafkaTopic struct {
	name   string
	epochs map[int32]int32 // leader epoch by partition
}

// Kafka's config resource types.
const (
	topicResource = 2
	groupResource = 32
)

// readKafkaMetadata replays the newest snapshot in dir and the log after it. It returns nil if dir
// does not exist. It treats every record as committed, which is true with a single controller.
func readKafkaMetadata(fsys vfs.FS, dir string) (*kafkaMetadata, error) {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	snapshot := ""
	end := int64(0)
	logs := []string(nil)
	for _, e := range entries {
		name := e.Name()
		switch {
		case strings.HasSuffix(name, ".checkpoint") && name != "bootstrap.checkpoint":
			offset, _, err := parseCheckpointName(name)
			if err == nil && (snapshot == "" || offset >= end) {
				snapshot = name
				end = offset
			}
		case strings.HasSuffix(name, log.ExtLog):
			logs = append(logs, name)
		}
	}
	k := &kafkaMetadata{
		topics: map[protocol.UUID]*kafkaTopic{}, configs: map[string]map[string]string{},
		access: newKafkaAccess(), skipped: map[string]int{},
		groupConfigs: map[string]map[string]string{},
	}
	tx := kafkaTxn{metadata: k} // a transaction may span segments
	if snapshot != "" {
		if err := tx.readFile(fsys, filepath.Join(dir, snapshot), 0); err != nil {
			return nil, err
		}
	}
	slices.Sort(logs)
	for _, name := range logs {
		if err := tx.readFile(fsys, filepath.Join(dir, name), end); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// A kafkaTxn buffers the records of a metadata transaction and applies them when it commits.
type kafkaTxn struct {
	metadata *kafkaMetadata
	open     bool
	pending  []func()
}

// readFile replays the records of a file, starting at offset from.
func (t *kafkaTxn) readFile(fsys vfs.FS, name string, from int64) error {
	f, size, err := openSized(fsys, name)
	if err != nil {
		return err
	}
	defer f.Close()
	s := newScanner(f, size)
	for {
		b, pos, err := s.next()
		if isEOF(err) || errors.Is(err, errPartial) {
			return nil
		}
		if err == nil {
			err = b.CheckCRC()
		}
		if err == nil && !b.Header().Control() {
			err = t.batch(b, from)
		}
		if err != nil {
			return fmt.Errorf("%s: batch at %d: %w", name, pos, err)
		}
	}
}

func (t *kafkaTxn) batch(b protocol.Batch, from int64) error {
	base := b.Header().BaseOffset
	rr := b.Records(math.MaxInt32)
	defer rr.Close()
	for rr.Next() {
		if base+int64(rr.Record().OffsetDelta) < from {
			continue
		}
		m, _, o, err := decodeMetadataRecord(slices.Clone(rr.Record().Value)) // may stay pending
		switch {
		case errors.Is(err, errUnknownType):
			t.metadata.skipped["records of a newer Kafka"]++
		case err != nil:
			return err
		default:
			t.record(m.name, o)
		}
	}
	return rr.Err()
}

func (t *kafkaTxn) record(name string, o object) {
	switch name {
	case "BeginTransactionRecord":
		t.open = true
		t.pending = nil
	case "AbortTransactionRecord":
		t.open = false
		t.pending = nil
	case "EndTransactionRecord":
		for _, replay := range t.pending {
			replay()
		}
		t.open = false
		t.pending = nil
	default:
		if t.open {
			t.pending = append(t.pending, func() { t.metadata.replay(name, o) })
			return
		}
		t.metadata.replay(name, o)
	}
}

func (k *kafkaMetadata) replay(name string, o object) {
	id, _ := o.get("topicId").(protocol.UUID)
	switch name {
	case "TopicRecord":
		k.topics[id] = &kafkaTopic{name: o.text("name"), epochs: map[int32]int32{}}
	case "RemoveTopicRecord":
		if t := k.topics[id]; t != nil {
			delete(k.configs, t.name)
			delete(k.topics, id)
		}
	case "PartitionRecord":
		if t := k.topics[id]; t != nil {
			t.epochs[int32(o.int("partitionId"))] = int32(o.int("leaderEpoch"))
		}
	case "PartitionChangeRecord":
		// Any change that sets the leader starts an epoch, including an election caused by an ISR
		// change.
		if t := k.topics[id]; t != nil && o.get("leader") != nil {
			t.epochs[int32(o.int("partitionId"))]++
		}
	case "ConfigRecord":
		k.replayConfig(o)
	case "ProducerIdsRecord":
		k.nextProducerID = max(k.nextProducerID, o.int("nextProducerId"))
	default:
		k.access.replay(name, o)
	}
}

func (k *kafkaMetadata) replayConfig(o object) {
	configs := k.configs
	if kind := o.int("resourceType"); kind == groupResource {
		configs = k.groupConfigs
	} else if kind != topicResource {
		if o.get("value") != nil {
			k.skipped["configs of brokers and clients"]++
		}
		return
	}
	name := o.text("resourceName")
	key := o.text("name")
	value, set := o.get("value").(string)
	if !set {
		delete(configs[name], key)
		return
	}
	if configs[name] == nil {
		configs[name] = map[string]string{}
	}
	configs[name][key] = value
}
