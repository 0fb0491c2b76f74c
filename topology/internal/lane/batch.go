package lane

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// maxSearches is how often a failing batch is searched for bad records before the lane stops.
	maxSearches = 3

	maxErrorHeaderRunes = 1000
)

// batch is a batch between cut and commit.
//
//	process --ok--> processed
//	   |  \--undecodable records----------------------------> dead-letter, process the rest
//	   \--Attempts failures--> process each record alone ---> dead-letter, process the rest
type batch struct {
	id          int64
	end         int64 // input offset after the batch
	count       int
	first, last int64    // offsets of its records
	read        int64    // last+1, or 0 while it has no records
	epoch       int32    // the leader epoch of the last
	fingerprint uint32   // of the last
	records     []Record // nil once it is processed
	// reusable is the array of records, unless another batch or a failed attempt may still read it.
	reusable []Record

	failures int // of process, since the last search
	searches int
	suspects []Record // records that the current search has not tried

	dead        []int       // sorted indexes of the records that are left out
	deadLetters []BadRecord // dead-letter records that are not written yet
	sealed      bool        // see Progress.Sealed

	processed  *Attempt // the successful attempt, or nil
	timeMillis int64    // the latest of the processed records
	commits    retries
	outages    int   // failures of process that do not count
	fatal      error // stops the lane once all earlier batches are committed
}

// live returns the records that were not dead-lettered.
func (b *batch) live() []Record {
	if len(b.dead) == 0 {
		return b.records
	}
	var live []Record
	for i, r := range b.records {
		if _, dead := slices.BinarySearch(b.dead, i); !dead {
			live = append(live, r)
		}
	}
	return live
}

// noteSuccess keeps the result and releases the input, which only process needs.
func (b *batch) noteSuccess(a *Attempt, result any) {
	b.timeMillis = a.timeMillis
	a.Result = result
	a.Records = nil
	b.processed = a
	b.records = nil
	b.suspects = nil
	if b.reusable != nil {
		clear(b.reusable) // The records point into the buffers of fetches.
		spareRecords.Put(new(b.reusable))
		b.reusable = nil
	}
}

// noteOutcome records a failed attempt or a step of a search, and returns the delay before the next
// attempt.
func (b *batch) noteOutcome(stage *Stage, err error) time.Duration {
	b.reusable = nil
	if errors.Is(err, ErrRetry) {
		b.outages++
		return Backoff(b.outages)
	}
	if bad, ok := err.(BadRecords); ok && len(b.suspects) == 0 {
		b.reject(stage, bad)
		return 0
	}
	if len(b.suspects) > 0 {
		if err != nil {
			b.reject(stage, BadRecords{{b.suspects[0], err}})
		}
		b.suspects = b.suspects[1:]
		return 0
	}
	b.failures++
	delay := Backoff(b.failures)
	if b.failures >= stage.Attempts {
		if b.searches == maxSearches {
			b.stop("process fails for the batch but for none of its records alone: %w; lower "+
				"Options.Records or raise Options.Timeout", err)
		}
		b.failures = 0
		b.suspects = b.live()
		b.searches++
	}
	return delay
}

// reject sends records to the dead-letter topic, or stops the lane if that is not allowed.
func (b *batch) reject(stage *Stage, bad BadRecords) {
	switch {
	case b.sealed:
		b.stop("%w; an earlier attempt may have had outside effects, so the record cannot "+
			"be skipped", bad)
	case stage.DeadLetterTopic == "":
		b.stop("%w; fix the program, or set Options.DeadLetters to skip such records", bad)
	default:
		for _, r := range bad {
			index := indexOf(b.records, r.Offset) + int(r.Index)
			at, _ := slices.BinarySearch(b.dead, index)
			b.dead = slices.Insert(b.dead, at, index)
		}
		b.deadLetters = append(b.deadLetters, bad...)
	}
}

func (b *batch) stop(format string, args ...any) {
	b.fatal = Fatalf("batch %d, offsets %d to %d: %w",
		b.id, b.first, b.last, fmt.Errorf(format, args...))
}

// writeDeadLetters moves the pending dead-letter records to out and returns their number.
func (b *batch) writeDeadLetters(stage *Stage, partition int32, out *Outbox) int {
	deadLetters := b.deadLetters
	b.deadLetters = nil
	for _, r := range deadLetters {
		headers := r.Headers.
			Add("error", fmt.Appendf(nil, "%.*s", maxErrorHeaderRunes, r.Err)).
			Add("topic", []byte(stage.Input)).
			Add("partition", fmt.Append(nil, partition)).
			Add("offset", fmt.Append(nil, r.Offset)).
			Add("batch", fmt.Append(nil, b.id))
		if stage.ReadsBundles() {
			headers = headers.Add("index", fmt.Append(nil, r.Index))
		}
		out.Add(Route{Topic: stage.DeadLetterTopic}, Meta{Headers: headers}, r.Key, r.Value)
	}
	return len(deadLetters)
}
