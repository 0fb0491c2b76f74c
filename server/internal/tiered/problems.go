package tiered

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"oncelog/internal/objstore"
	"oncelog/protocol/report"
)

// The kinds of work, each of which has at most one problem.
const (
	checkWork = iota
	catalogWork
	tieringWork
	backupWork
	collectingWork
	readingWork
	restoreWork
	confirmingWork
	holdingWork
)

var failures = [...]string{
	checkWork: report.CannotUseBucket, catalogWork: report.CannotCatalog,
	tieringWork: report.CannotCopy, backupWork: report.CannotBackUp,
	collectingWork: report.CannotDelete, readingWork: report.CannotReadTier,
	restoreWork: report.CannotRestore, confirmingWork: report.CannotConfirm,
	holdingWork: report.CannotConfirm,
}

// problemTime is how long a problem is reported after it has last occurred, and how often it is
// logged.
const problemTime = 5 * time.Minute

type problems struct {
	log *slog.Logger

	mu   sync.Mutex
	list [len(failures)]struct {
		err          error
		topic        string
		seen, logged time.Time
	}
}

// set records the outcome of a kind of work. Damage is not undone by a success elsewhere.
func (ps *problems) set(work int, topic string, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := &ps.list[work]
	now := time.Now()
	if err == nil && work == readingWork && errors.Is(p.err, objstore.ErrDamaged) {
		return
	}
	if err == nil && work == checkWork && p.err != nil {
		ps.endOutageLocked()
	}
	damaged := errors.Is(err, objstore.ErrDamaged)
	if since := now.Sub(p.logged); err != nil && (since > problemTime ||
		since > time.Second && (p.err == nil || damaged && p.err.Error() != err.Error())) {
		level := map[bool]slog.Level{false: slog.LevelWarn, true: slog.LevelError}[damaged]
		ps.log.Log(context.Background(), level, failures[work], "error", err)
		p.logged = now
	}
	p.err = err
	p.topic = topic
	p.seen = now
}

// forget forgets a failure that concerns a topic. The next attempt reports damage that remains.
func (ps *problems) forget(work int, topic string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := &ps.list[work]; p.topic == topic {
		p.err = nil
	}
}

// endOutageLocked forgets the failures of work that nobody may repeat.
func (ps *problems) endOutageLocked() {
	for _, work := range []int{backupWork, readingWork, confirmingWork} {
		if kindOf(ps.list[work].err) == report.BucketDown {
			ps.list[work].err = nil
		}
	}
}

func (ps *problems) current(node int32) (all []report.BucketProblem) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for work, p := range ps.list {
		lasts := work == checkWork || work == catalogWork || work == collectingWork ||
			work == tieringWork || work == holdingWork
		if p.err != nil && (lasts || time.Since(p.seen) < problemTime) {
			all = append(all, problemOf(node, work, p.topic, p.err))
		}
	}
	return all
}

func problemOf(node int32, work int, topic string, err error) report.BucketProblem {
	return report.BucketProblem{
		Node: node, Topic: topic, What: failures[work], Why: fmt.Sprintf("%.1000v", err),
		Kind: kindOf(err), OtherBucket: errors.Is(err, errOtherBucket),
	}
}

// kindOf returns the kind of a report.BucketProblem.
func kindOf(err error) string {
	_, fromBucket := errors.AsType[bucketError](err)
	switch {
	case errors.Is(err, objstore.ErrDamaged):
		return report.BucketDamaged
	case errors.Is(err, objstore.ErrLasting):
		return ""
	case fromBucket, errors.Is(err, errOtherBucket):
		return report.BucketDown
	}
	return ""
}
