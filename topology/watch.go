package topology

import (
	"context"
	"fmt"
	"time"

	"oncelog/topology/internal/kafka"
)

// watch keeps the lag of all lanes current and reports those that are blocked, until ctx ends. It
// uses neither their goroutines nor their clients, which may be what hangs.
func (r *runner) watch(ctx context.Context) {
	for pause(ctx, min(maintenanceInterval, r.options.SessionTimeout)) {
		workers := r.lanes.all()
		partitions := map[kafka.Partition]bool{}
		if len(workers) == 0 {
			continue
		}
		for _, w := range workers {
			partitions[w.partitionOf(w.stage.Input)] = true
			partitions[w.partitionOf(w.stage.Log)] = true
		}
		bounded, cancel := context.WithTimeout(ctx, maintenanceInterval)
		ranges := kafka.OffsetRanges(bounded, r.topics.client, partitions)
		cancel()
		if ctx.Err() != nil {
			return
		}
		for _, w := range workers {
			w.inspect(ranges)
		}
	}
}

func (id laneID) partitionOf(topic string) kafka.Partition {
	return kafka.Partition{Topic: topic, Index: id.partition}
}

// A stall is a period in which a lane has work and stays at the same offsets.
type stall struct {
	next, logNext int64
	since, logged time.Time // zero while the lane has no work
}

// inspect updates the lag, and warns once per Options.Timeout for as long as a stall lasts.
func (w *worker) inspect(ranges map[kafka.Partition]kafka.OffsetRange) {
	if input, ok := ranges[w.partitionOf(w.stage.Input)]; ok {
		w.stats.update(func(s *stats) {
			s.start = input.Start
			s.end = max(s.end, input.End)
		})
	}
	switch s, now := w.stats.load(), time.Now(); {
	case s.phase == running && s.lag() == 0 && s.inFlight == 0:
		w.stall = stall{}
	case w.stall.since.IsZero() || w.stall.next != s.next || w.stall.logNext != s.logNext:
		w.stall = stall{s.next, s.logNext, now, now}
	case now.Sub(w.stall.logged) >= w.options.Timeout:
		w.stall.logged = now
		w.logger.Warn("lane is blocked", "for", now.Sub(w.stall.since).Round(time.Second),
			"offset", s.next, "lag", s.lag(), "cause", w.diagnose(s, ranges))
	}
}

// diagnose describes what a blocked lane waits for, and how to fix it.
func (w *worker) diagnose(s stats, ranges map[kafka.Partition]kafka.OffsetRange) string {
	reading := "reading"
	topic := w.stage.Input
	next := max(s.next, s.start)
	if s.phase != running {
		reading = "restoring"
		topic = w.stage.Log
		next = s.logNext
	}
	switch offsets, known := ranges[w.partitionOf(topic)]; {
	case !known:
		return fmt.Sprintf("no broker answers for topic %s; check the brokers", topic)
	case s.phase == claiming:
		return "its claim has not committed; see earlier warnings, and check the brokers"
	case s.inFlight > 0:
		return "process, commit or their transaction keeps failing or has not returned; see " +
			"earlier warnings, and check the services that the stage calls"
	case offsets.Stable < offsets.End && offsets.Stable <= next:
		return waitsForTransaction(reading, w.partitionOf(topic), offsets.Stable)
	}
	return fmt.Sprintf("%s topic %s gets no records at offset %d; check the partition's leader",
		reading, topic, next)
}

func waitsForTransaction(activity string, p kafka.Partition, offset int64) string {
	return fmt.Sprintf("%s topic %s waits for the open transaction at offset %d; if that "+
		"outlasts its timeout, look for partition %d in the output of: oncelog transactions",
		activity, p.Topic, offset, p.Index)
}
