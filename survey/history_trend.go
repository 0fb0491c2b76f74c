package survey

import (
	"math"
	"slices"

	"oncelog/protocol/report"
)

// trendSpan is the number of samples that a trend is judged by.
const trendSpan = 15 * minute

// A lagSeries is the history of one group in one topic. It has at least one sample.
type lagSeries struct {
	totals []float32 // the lag up to the high watermarks, or -1; only for charts
	recent []lagSample
	stable [][minute]int64   // by partition: its last stable offsets of the last minute, as a ring
	behind []report.Position // the partitions that are overdue in the last sample
}

// A lagSample counts offsets up to the last stable ones, because no consumer is to blame for an
// open transaction.
type lagSample struct {
	lag int64
	// overdue is the part of lag that could already be read a minute ago. It needs no timestamps,
	// and is zero for a consumer that keeps up, whatever its throughput.
	overdue int64
}

// readable returns the offsets that the group has yet to pass below the last stable offset.
func (p GroupPartition) readable() int64 {
	if !p.HasLag() {
		return 0
	}
	if p.unfinished >= 0 {
		return max(0, min(p.LastStable-p.Offset, p.unfinished))
	}
	return max(0, p.LastStable-p.Offset)
}

// add appends the sample with the number n. The partitions are sorted.
func (s *lagSeries) add(partitions []GroupPartition, n int) {
	if count := int(partitions[len(partitions)-1].Partition) + 1; count != len(s.stable) {
		s.stable = append(make([][minute]int64, 0, count), s.stable[:min(count, len(s.stable))]...)
		s.stable = s.stable[:count]
	}
	var sample lagSample
	var total float32
	s.behind = s.behind[:0]
	for _, p := range partitions {
		if p.Error != "" {
			s.repeat(-1)
			return
		}
		old := &s.stable[p.Partition][n%minute]
		sample.lag += p.readable()
		if overdue := p.readable() - max(0, p.LastStable-*old); overdue > 0 {
			sample.overdue += overdue
			s.behind = append(s.behind, report.Position{Partition: p.Partition, Offset: p.Offset})
		}
		total += float32(p.Lag.Records)
		*old = p.LastStable
	}
	s.totals = push(s.totals, total, hour)
	s.recent = push(s.recent, sample, trendSpan)
}

// repeat appends a total, and the last sample again.
func (s *lagSeries) repeat(total float32) {
	var last lagSample
	if len(s.recent) > 0 {
		last = s.recent[len(s.recent)-1]
	}
	s.totals = push(s.totals, total, hour)
	s.recent = push(s.recent, last, trendSpan)
}

// judge returns the part of the series' report that describes its trend.
func (s *lagSeries) judge() (r report.LagSeries) {
	r.Trend, r.PerMinute = trendOf(s.recent)
	if r.Trend == report.Stalled {
		r.Stuck = slices.Clone(s.behind)
	}
	return r
}

// trendOf judges samples, and returns the change of the lag per minute with the trend.
//
// Bursts and commits make the lag of a healthy group a sawtooth, so growth is measured at its low
// points, in three equal periods. Periods of a minute find steady growth soon. Longer ones find it
// between bursts.
func trendOf(samples []lagSample) (report.Trend, int64) {
	n := len(samples)
	if n < 3*minute {
		return "", 0
	}
	now := samples[n-1]
	if now.overdue == 0 {
		return report.Steady, 0
	}
	usual := recoveredFrom(samples)
	unusual := now.lag > usual+usual/4
	for _, length := range []int{minute, n / 3} {
		var p [3]period
		for i := range p {
			p[i] = periodOf(samples[n-(3-i)*length:][:length])
		}
		rises := p[0].low < p[1].low && p[1].low < p[2].low && p[1].high < p[2].high &&
			now.lag > p[2].lowLag
		steadily := p[0].high < p[2].low
		// Without a dip in the middle period, a dip in the last one is the start of a recovery.
		if length > minute {
			steadily = p[1].dips && p[2].low-p[0].low > p[0].low/20
		}
		if rises && steadily && unusual {
			growth := (p[2].lowLag - p[0].lowLag) * int64(minute) / int64(2*length)
			return report.FallingBehind, max(1, growth)
		}
	}
	differs := func(s lagSample) bool { return s.overdue != now.overdue }
	if n >= 5*minute && !slices.ContainsFunc(samples[n-5*minute:], differs) {
		return report.Stalled, 0
	}
	if perMinute, ok := creeps(samples); ok && unusual {
		return report.FallingBehind, perMinute
	}
	if last := periodOf(samples[n-2*minute : n-minute]); now.lag < last.lowLag {
		return report.CatchingUp, now.lag - samples[n-1-minute].lag
	}
	return report.Steady, 0
}

// creeps reports whether the overdue backlog has not fallen for five minutes, and has risen after
// the first two of them. That finds growth in a topic that gets less than a record a minute.
func creeps(samples []lagSample) (perMinute int64, ok bool) {
	first := len(samples) - 1
	for first > 0 && samples[first-1].overdue > 0 &&
		samples[first-1].overdue <= samples[first].overdue {
		first--
	}
	if len(samples)-first < 5*minute {
		return 0, false
	}
	run := samples[first+2*minute:]
	growth := run[len(run)-1].overdue - run[0].overdue
	return growth * int64(minute) / int64(len(run)), growth > 0
}

// A period sums up consecutive samples.
type period struct {
	low, high int64 // of overdue
	lowLag    int64
	dips      bool // the lag falls at least once
}

func periodOf(samples []lagSample) period {
	p := period{low: math.MaxInt64, lowLag: math.MaxInt64}
	for i, s := range samples {
		p.low = min(p.low, s.overdue)
		p.high = max(p.high, s.overdue)
		p.lowLag = min(p.lowLag, s.lag)
		p.dips = p.dips || i > 0 && s.lag < samples[i-1].lag
	}
	return p
}

// recoveredFrom returns the highest lag after which the group has caught up again.
func recoveredFrom(samples []lagSample) (recovered int64) {
	var peak int64
	for _, s := range samples {
		if s.overdue == 0 {
			recovered = peak
		} else {
			peak = max(peak, s.lag)
		}
	}
	return recovered
}
