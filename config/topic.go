package config

import (
	"math"
	"slices"
)

// minIndexBytes is the minimum size of a segment's indexes: one time index entry. Kafka accepts
// smaller values and then fails to start.
const minIndexBytes = 12

// Topic holds the resolved settings of one topic: its overrides on top of the broker's settings. It
// is immutable and may be shared between topics.
type Topic struct {
	RetentionMs, RetentionBytes                  int64 // -1: no limit
	SegmentBytes                                 int32
	SegmentMs, SegmentJitterMs                   int64
	IndexIntervalBytes, SegmentIndexBytes        int32
	MaxMessageBytes, MaxDecompressedMessageBytes int32
	CompressionType                              string // producer, uncompressed, or a codec
	CompressionGzipLevel, CompressionLZ4Level    int
	CompressionZstdLevel                         int
	LogAppendTime                                bool
	TimestampBeforeMaxMs, TimestampAfterMaxMs    int64
	MinInsyncReplicas                            int32
	CleanupCompact, CleanupDelete                bool
	FlushMessages, FlushMs                       int64 // MaxInt64: never
	FileDeleteDelayMs, DeleteRetentionMs         int64
	MinCompactionLagMs, MaxCompactionLagMs       int64
	MinCleanableDirtyRatio                       float64
	Preallocate, UncleanLeaderElection           bool
	DeadLetterQueue                              bool // share groups may write to it
	DiskBudgetExempt                             bool
	ThrottledLeaders, ThrottledFollowers         *ReplicaList

	// Tiered is remote.storage.enable. The fields after it are zero without it. The local limits
	// never exceed the total ones.
	Tiered, CopyDisabled                  bool
	LocalRetentionMs, LocalRetentionBytes int64 // -1: no limit

	// RollEarly makes a compacted topic roll its active segment as soon as that segment holds most
	// of the log, so that the cleaner keeps the log short. No setting controls it: the server sets
	// it, on a copy, for the coordinators' topics.
	RollEarly bool
	// Pruned, which the server sets likewise, means that a coordinator deletes the old records.
	Pruned bool
	// Mirrored, which the server sets likewise, limits compaction; see partition.Mirror.
	Mirrored bool
	// The limits of a mirror's source, while RetentionMs and RetentionBytes are -1 on the mirror.
	SourceRetentionMs, SourceRetentionBytes int64
}

// Topic resolves the settings of a topic with the given overrides. It ignores invalid and unknown
// overrides.
func (b *Broker) Topic(overrides map[string]string) *Topic {
	if len(overrides) > 0 {
		return b.topic(overrides)
	}
	if b.plain.Load() == nil {
		b.plain.CompareAndSwap(nil, b.topic(nil))
	}
	return b.plain.Load()
}

func (b *Broker) topic(overrides map[string]string) *Topic {
	get := func(name string) value {
		v, _ := b.topicSetting(topicKeys().find(name), overrides)
		return v.value
	}
	t := &Topic{
		RetentionMs:                 get("retention.ms").i,
		RetentionBytes:              get("retention.bytes").i,
		SegmentBytes:                int32(get("segment.bytes").i),
		SegmentMs:                   get("segment.ms").i,
		SegmentJitterMs:             get("segment.jitter.ms").i,
		IndexIntervalBytes:          int32(get("index.interval.bytes").i),
		SegmentIndexBytes:           max(int32(get("segment.index.bytes").i), minIndexBytes),
		MaxMessageBytes:             int32(get("max.message.bytes").i),
		MaxDecompressedMessageBytes: int32(get("max.decompressed.message.bytes").i),
		CompressionType:             get("compression.type").text,
		CompressionGzipLevel:        int(get("compression.gzip.level").i),
		CompressionLZ4Level:         int(get("compression.lz4.level").i),
		CompressionZstdLevel:        int(get("compression.zstd.level").i),
		LogAppendTime:               get("message.timestamp.type").text == "LogAppendTime",
		TimestampBeforeMaxMs:        get("message.timestamp.before.max.ms").i,
		TimestampAfterMaxMs:         get("message.timestamp.after.max.ms").i,
		MinInsyncReplicas:           int32(get("min.insync.replicas").i),
		FlushMessages:               get("flush.messages").i,
		FlushMs:                     get("flush.ms").i,
		FileDeleteDelayMs:           get("file.delete.delay.ms").i,
		DeleteRetentionMs:           get("delete.retention.ms").i,
		MinCompactionLagMs:          get("min.compaction.lag.ms").i,
		MaxCompactionLagMs:          get("max.compaction.lag.ms").i,
		MinCleanableDirtyRatio:      get("min.cleanable.dirty.ratio").f,
		Preallocate:                 get("preallocate").i != 0,
		UncleanLeaderElection:       get("unclean.leader.election.enable").i != 0,
		DeadLetterQueue:             get("errors.deadletterqueue.group.enable").i != 0,
		DiskBudgetExempt:            get("disk.budget.exempt").i != 0,
	}
	t.ThrottledLeaders = newReplicaList(get("leader.replication.throttled.replicas").list)
	t.ThrottledFollowers = newReplicaList(get("follower.replication.throttled.replicas").list)
	policies := get("cleanup.policy").list
	t.CleanupCompact = slices.Contains(policies, "compact")
	t.CleanupDelete = slices.Contains(policies, "delete")
	if get("remote.storage.enable").i != 0 {
		t.setTiering(get)
	}
	if v, null := b.topicSetting(topicKeys().find("internal.segment.bytes"), overrides); !null {
		t.SegmentBytes = max(int32(v.i), 1)
	}
	return t
}

// topicSetting returns the effective value of a topic setting and reports whether it is null.
func (b *Broker) topicSetting(d *Def, overrides map[string]string) (s setting, null bool) {
	if text, ok := overrides[d.Name]; ok {
		if v, err := d.parse(text); err == nil {
			return setting{value: v, source: DynamicTopic}, false
		}
	}
	if d.Broker != "" {
		return b.family(d.Broker), false
	}
	return b.defaultSetting(d), d.NullDefault
}

// A unit is a setting that expresses another setting in a different unit of time.
type unit struct {
	name   string
	millis int64 // per unit
}

const (
	minute = 60_000
	hour   = 3_600_000
)

// fallbackUnits lists the fallbacks for a setting that is null, in order of precedence.
var fallbackUnits = map[string][]unit{
	"log.retention.ms":      {{"log.retention.minutes", minute}, {"log.retention.hours", hour}},
	"log.retention.minutes": {{"log.retention.hours", hour}},
	"log.roll.ms":           {{"log.roll.hours", hour}},
	"log.roll.jitter.ms":    {{"log.roll.jitter.hours", hour}},
	"log.flush.interval.ms": {{"log.flush.scheduler.interval.ms", 1}},
}

// family returns the value of a broker setting. If that is null, it returns the first fallback that
// is not, converted to milliseconds.
func (b *Broker) family(name string) setting {
	s := *b.get(name)
	for _, u := range fallbackUnits[name] {
		if !s.null {
			break
		}
		s = *b.get(u.name)
		s.source = Default // as Kafka reports it
		if s.i > math.MaxInt64/u.millis {
			s.i = math.MaxInt64
		} else {
			s.i *= u.millis
		}
	}
	if name == "log.retention.ms" && s.i < 0 {
		s.i = -1
	}
	if brokerKeys().find(name).Type == Long {
		s.text = formatInt(s.i)
	}
	return s
}

// RetentionMs returns the default retention time from the log.retention setting that takes
// precedence, or -1 for no limit.
func (b *Broker) RetentionMs() int64 { return b.family("log.retention.ms").i }
