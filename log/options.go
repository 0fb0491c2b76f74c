package log

import (
	"time"

	"oncelog/protocol"
)

// Settings are the topic configs that affect segments. SetSettings changes them on an open log.
// For a compacted topic, the owner caps SegmentMs at max.compaction.lag.ms.
type Settings struct {
	SegmentBytes       int32 // segment.bytes or internal.segment.bytes; 0 means 1 GiB
	SegmentMs          int64 // segment.ms; 0 means 7 days
	SegmentJitterMs    int64 // segment.jitter.ms
	IndexIntervalBytes int32 // index.interval.bytes
	SegmentIndexBytes  int32 // segment.index.bytes, per index; 0 means 10 MiB
}

// Options configure New and Open.
type Options struct {
	// Files is the file cache, usually shared by all logs of a log directory. If it is nil, the log
	// gets a private cache.
	Files    *FileCache
	Settings Settings
	// OnFailure, if not nil, is called when the log fails because Files could not sync one of its
	// files. Any user of the cache may call it, so it must not take the owner's lock.
	OnFailure func(error)
	// AllowsGaps, if not nil, reports whether the next Open may get Recovery.AllowGaps. Recovery
	// would then miss a segment's lost tail, so a roll syncs the log first.
	AllowsGaps func() bool
}

// Recovery is the state that the owner has stored about a log and passes to Open.
type Recovery struct {
	// Clean is set if the log was closed as part of a clean shutdown. Its files are then trusted.
	Clean bool
	// RecoveryPoint is the checkpointed offset below which everything is synced, or 0 if unknown.
	// Unless Clean is set, Open scans the log from there.
	RecoveryPoint int64
	// LogStart is the checkpointed log start offset. If it is not positive, the log starts at its
	// first segment.
	LogStart int64
	// AllowGaps permits missing offsets between segments, as in a topic that is or was compacted.
	// Otherwise a gap above the recovery point means that a segment lost its tail, and Open
	// truncates the log there.
	AllowGaps bool
	// Replay, if not nil, receives the batches scanned after a crash, so that the owner need not
	// read them again.
	Replay Replay
	// Segments is the result of Log.Segments after Close, or nil if unknown. It is used only if
	// Clean is set.
	Segments []Segment
	// BeforeCut, if not nil, is called before Open removes a damaged tail or resets the log. Both
	// destroy the evidence of a loss.
	BeforeCut func()
}

// A Replay observes the recovery scan. If a method returns an error, Open fails.
type Replay interface {
	// Begin is called first. The scan starts with the batch that contains offset from, and l is
	// readable below that offset. others is Report.Others.
	Begin(l *Log, others []string, from int64) error
	// Batch is called for each valid batch. b is nil if the batch exceeds 64 KiB. h and b are valid
	// only during the call.
	Batch(segment int64, h *protocol.BatchHeader, b protocol.Batch) error
	// End is called after the last batch of each scanned segment.
	End(Segment) error
}

func (s Settings) withDefaults() Settings {
	if s.SegmentBytes <= 0 {
		s.SegmentBytes = 1 << 30
	}
	if s.SegmentMs <= 0 {
		s.SegmentMs = 7 * 24 * time.Hour.Milliseconds()
	}
	if s.SegmentIndexBytes <= 0 {
		s.SegmentIndexBytes = 10 << 20
	}
	return s
}
