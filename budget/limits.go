package budget

import (
	"time"

	"oncelog/config"
	"oncelog/protocol/report"
)

// The thresholds, in percent of the limit.
const (
	reclaimPercent = 80
	targetPercent  = 90
	slowPercent    = 95
)

const (
	// The reserve is the free space that producers cannot take. Followers may take half of it. The
	// rest is for internal topics, metadata and appends in flight.
	reservePercent  = 5
	maxReserveBytes = 4 << 30
	// grains is the number of segments that the budget is divided into, at least.
	grains = 64
	// A throttled connection takes at least slowHorizon to use up the allowance.
	slowHorizon = 10 * time.Second
)

// MaxDelay is the longest pause after one request. It keeps a producer's pipelined requests well
// within their timeouts.
const MaxDelay = time.Second

// A Stage is a level of disk pressure. Its number is the value of the metric.
type Stage int

// The stages.
const (
	OK Stage = iota
	Reclaiming
	Slowing
	Refusing
)

func (s Stage) String() string {
	return [...]string{
		report.StageOK, report.StageReclaiming, report.StageSlowing, report.StageRefusing,
	}[s]
}

// Space is the state of a disk, in bytes.
type Space struct {
	Total, Free int64
	Used        int64 // by segments
	Budget      int64 // this disk's part
	// LastingRoom is the most room that other files have left recently; see [Space.Room].
	LastingRoom int64
}

// Share returns one disk's part of a budget. total is the size of that disk, and all the size of
// all the node's disks. It never includes the reserve.
func Share(b config.DiskBudget, total, all int64) int64 {
	share := float64(total) * b.Percent / 100
	if b.Bytes > 0 {
		share = float64(b.Bytes) * (float64(total) / float64(all))
	}
	return min(int64(share), total-Space{Total: total}.reserve())
}

func percent(bytes, p int64) int64 { return bytes/100*p + bytes%100*p/100 }

func (s Space) reserve() int64 { return min(percent(s.Total, reservePercent), maxReserveBytes) }

// Room returns the usage at which only the reserve would be free.
func (s Space) Room() int64 { return max(0, s.Used+s.Free-s.reserve()) }

// Limit returns the usage at which producers are refused.
func (s Space) Limit() int64 { return min(s.Budget, s.Room()) }

// Target returns the usage above which segments are deleted.
func (s Space) Target() int64 {
	return percent(min(s.Budget, max(s.Budget/2, s.Room(), s.LastingRoom)), targetPercent)
}

// Grain returns the size at which segments are closed. It bounds the size of one deletion and the
// temporary space of one compaction.
func (s Space) Grain() int64 { return max(1, s.Budget/grains) }

// Stage returns the stage at the current usage.
func (s Space) Stage() Stage {
	switch limit := s.Limit(); {
	case s.Used >= limit:
		return Refusing
	case s.Used > percent(limit, slowPercent):
		return Slowing
	case s.Used >= percent(limit, reclaimPercent):
		return Reclaiming
	}
	return OK
}

// without returns the state after a deletion.
func (s Space) without(bytes int64) Space {
	s.Used -= bytes
	s.Free += bytes
	return s
}

// An Allowance is what may be appended to a disk until the next plan, in bytes.
type Allowance struct {
	Produce   int64 // until producers are refused
	SlowBelow int64 // producers are slowed while less than this is left of Produce
	Copy      int64 // until followers stop copying
}

// Delay returns how long a producer's connection pauses after a batch, when spent bytes have been
// appended since the plan. ok is false if the batch is refused. The delay grows with the batch, so
// small producers are barely affected.
func (a Allowance) Delay(spent, batch int64) (delay time.Duration, ok bool) {
	left := a.Produce - spent
	if left <= 0 || left >= a.SlowBelow {
		return 0, left > 0
	}
	nanos := float64(slowHorizon) * float64(batch) / float64(left)
	return time.Duration(min(nanos, float64(MaxDelay))), true
}
