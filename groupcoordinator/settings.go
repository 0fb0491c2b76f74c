package groupcoordinator

import (
	"log/slog"
	"time"
)

// Settings holds the broker settings that the machine uses.
type Settings struct {
	SessionTimeoutMinMillis     int32 // group.min.session.timeout.ms
	SessionTimeoutMaxMillis     int32 // group.max.session.timeout.ms
	MaxSize                     int32 // group.max.size: members per group
	InitialRebalanceDelayMillis int32 // group.initial.rebalance.delay.ms
	MetadataMaxBytes            int32 // offset.metadata.max.bytes: per committed offset
	RetentionMillis             int64 // offsets.retention.minutes, in milliseconds
	RetentionCheckMillis        int64 // offsets.retention.check.interval.ms
}

// DefaultSettings returns Kafka's defaults.
func DefaultSettings() Settings {
	return Settings{
		SessionTimeoutMinMillis:     6000,
		SessionTimeoutMaxMillis:     1800000,
		MaxSize:                     1<<31 - 1,
		InitialRebalanceDelayMillis: 3000,
		MetadataMaxBytes:            4096,
		RetentionMillis:             10080 * 60 * 1000,
		RetentionCheckMillis:        600000,
	}
}

// Options configures a Machine. NewUUID is required.
type Options struct {
	Settings Settings
	// NewUUID returns a random 36-character UUID, used as the suffix of a member id.
	NewUUID func() string
	// Admit, if set, reports whether there is room for a new group. Replay does not call it.
	Admit func(id string) bool
	// AdmitTasks, if set, reports whether there is room for more tasks of streams groups.
	AdmitTasks func(more int64) bool
	// View returns the current metadata. Only consumer, share and streams groups need it.
	View func() View
	// TopicID returns the id of a topic, or zero. If it is nil, offsets apply by name alone.
	TopicID func(name string) [16]byte
	// Undeletions, if set, needs TopicID. It returns nil while no topic is or was kept.
	Undeletions func() Undeletions
	// RetainedSince, if set, returns a time before which no retention of offsets begins.
	RetainedSince func() time.Time
	// Persister holds the state of share partitions. Only share groups need it.
	Persister SharePersister
	Logger    *slog.Logger // defaults to slog.Default()
	Metrics   *Metrics     // optional
}

const (
	// newMemberJoinTimeoutMillis limits how long a new member's JoinGroup stays parked. It replaces
	// the session timeout, because the member cannot send heartbeats yet.
	newMemberJoinTimeoutMillis = 5 * 60 * 1000

	// minJoinRetryMillis is the shortest extension of a join phase that has no leader. Clients may
	// set a rebalance timeout of zero, and a timer that restarts without delay would never let Tick
	// return.
	minJoinRetryMillis = 100

	// maxBatchBytes is the size at which tombstones are split into batches, so that each batch fits
	// any reasonable max.message.bytes.
	maxBatchBytes = 512 << 10
)

// millis returns the timestamp for a record. Timers use timerQueue.clock instead.
func millis(now time.Time) int64 { return now.UnixMilli() }
