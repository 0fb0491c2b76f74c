package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

const (
	// listingCost is the wait between two passes for each object, which bounds the cost of the
	// listings at one request in five seconds. readingCost is that for each manifest.
	listingCost = 5 * time.Millisecond
	readingCost = 50 * time.Millisecond
	// sampleTasks is the number of task intervals between two samples of up to bucket.ChunkBytes.
	// A larger sample is followed by a longer pause.
	sampleTasks = 20
)

// A janitor deletes garbage and finds damage while its node directs.
type janitor struct {
	link    *link
	history *historyWriter
	wake    signal

	passing    semaphore // guards the fields below
	state      *bucket.State
	dirs       []string
	nextPass   time.Time
	nextSample time.Time
	corrupt    *bucket.Piece // the last sample, if it has failed

	mu        sync.Mutex // guards the fields below, which are immutable
	damage    map[string]finding
	histories []report.BucketHistory
	verified  time.Time
}

// A finding describes a damaged object.
type finding struct {
	partition string // the partition that needs the object, or "" for a catalog
	tiered    bool   // the tier needs it, and not only the last backup
}

func newJanitor(l *link, w *historyWriter) *janitor {
	return &janitor{link: l, history: w, wake: newSignal(), passing: make(semaphore, 1)}
}

func (j *janitor) wakeUp() { j.wake.send() }

func (j *janitor) run() {
	l := j.link
	for sleep.OrWake(l.tasks.ctx, l.taskInterval(), j.wake, nil) {
		if !l.directs() {
			j.forget()
		} else if j.isDue(l.tasks.ctx) {
			j.pass(l.tasks.ctx)
		}
	}
}

func (j *janitor) forget() {
	j.link.problems.set(collectingWork, "", nil)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.damage = nil
}

// isDue reports whether a catalog was written or a history has come or gone since the last pass,
// and that is long enough ago.
func (j *janitor) isDue(ctx context.Context) bool {
	if j.passing.acquire(ctx) != nil {
		return false
	}
	defer j.passing.release()
	state := j.history.state.Load()
	if state == nil || j.state != nil && j.state.History == state.History &&
		time.Now().Before(j.nextPass) {
		return false
	}
	if state != j.state || len(j.damagedKeys()) > 0 {
		return true
	}
	dirs, err := j.link.store.Dirs(ctx)
	return err == nil && !slices.Equal(dirs, j.dirs)
}

// pass collects the garbage of the history, and compares the rest with the last catalog.
func (j *janitor) pass(ctx context.Context) {
	if j.passing.acquire(ctx) != nil {
		return
	}
	defer j.passing.release()
	state := j.history.state.Load()
	if to, err := j.link.target(ctx); err != nil || state == nil || to.History != state.History {
		return // the check reports it
	}
	err := j.examine(ctx, state)
	if ctx.Err() == nil {
		j.link.problems.set(collectingWork, "", err)
	}
}

func (j *janitor) examine(ctx context.Context, state *bucket.State) error {
	l := j.link
	dirs, err := l.store.Dirs(ctx)
	if err != nil {
		return err
	}
	audit, err := bucket.NewAudit(ctx, l.store, state)
	if err != nil {
		return err
	}
	retention := l.node.Duration(retentionSetting)
	if l.node.HoldsCleanup.Load() {
		retention = math.MaxInt64
	}
	for _, r := range l.node.Image().Restores() {
		if r.Phase != report.Restored && state.History.Owns(r.Backup) {
			retention = math.MaxInt64 // its backup must stay
		}
	}
	c, err := bucket.Collect(ctx, l.store, state, retention, audit.Found)
	j.nextPass = time.Now().Add(
		time.Duration(c.Listed)*listingCost + time.Duration(audit.Manifests)*readingCost)
	if err == nil {
		err = audit.Finish(ctx)
	}
	if err == nil {
		err = j.sample(ctx, audit)
	}
	if err != nil {
		return err
	}
	// A node that directs again may still have its earlier state, whose objects are rightly gone.
	if audit.Damaged != nil {
		expired, err := state.HasExpired(ctx, l.store)
		if expired || err != nil {
			return err
		}
	}
	if j.history.state.Load().History == state.History {
		j.history.oldest.Store(c.Oldest)
	}
	for _, key := range slices.Sorted(maps.Keys(audit.Needed)) {
		// The key has been removed from the key file.
		if err := l.keys.Load().Check(objstore.KeyID(key)); err != nil {
			audit.Damaged = append(audit.Damaged, key)
			c.Blocked = cmp.Or(c.Blocked, err)
		}
	}
	j.publish(ctx, state, audit, c.Histories)
	j.state = state
	j.dirs = dirs
	if c.Refused != nil { // the bucket is up, so the error is none of its failures
		return fmt.Errorf(`%v; if the nodes may not delete, run "oncelog backup prune" with a `+
			"key that may", c.Refused)
	}
	return c.Blocked
}

// sample reads the catalogs and one piece back when that is due. It repeats one that has failed,
// which an operator may have put back.
func (j *janitor) sample(ctx context.Context, audit *bucket.Audit) error {
	if j.corrupt != nil {
		if _, needed := audit.Needed[j.corrupt.Key]; !needed {
			j.corrupt = nil
		}
	}
	piece := cmp.Or(j.corrupt, audit.Sample)
	if piece != nil && !time.Now().Before(j.nextSample) {
		catalog, err := j.history.verifyChain(ctx)
		if catalog != "" {
			audit.Damaged = append(audit.Damaged, catalog)
		}
		if err == nil {
			err = bucket.VerifyPiece(ctx, j.link.store, piece)
		}
		if err != nil && !objstore.IsLasting(err) {
			return err
		}
		if errors.Is(err, objstore.ErrLasting) {
			j.link.log.Warn("an object of the bucket cannot be read", "error", err)
		}
		pauses := sampleTasks * max(1, piece.Bytes/bucket.ChunkBytes)
		j.nextSample = time.Now().Add(time.Duration(pauses) * j.link.taskInterval())
		j.corrupt = nil
		if err == nil {
			j.mu.Lock()
			j.verified = time.Now()
			j.mu.Unlock()
		} else if !errors.Is(err, objstore.ErrMissing) { // the audit finds that each time
			j.corrupt = piece
		}
	}
	if j.corrupt != nil {
		audit.Damaged = append(audit.Damaged, j.corrupt.Key)
	}
	return nil
}

// publish shows the findings, and tells those who can upload an object again.
func (j *janitor) publish(
	ctx context.Context, state *bucket.State, audit *bucket.Audit, all []*bucket.Listing,
) {
	l := j.link
	damage := map[string]finding{}
	var tiered []string
	for _, key := range audit.Damaged {
		damage[key] = finding{audit.Needed[key], audit.Tiered[key]}
		if _, isTiered := bucket.HistoryOf(key).ParseKey(key); isTiered {
			tiered = append(tiered, key)
		} else if slices.Contains(j.history.state.Load().Chain, key) {
			j.history.needsFull.Store(true)
			j.history.wakeUp()
		}
	}
	j.mu.Lock()
	before := j.damage
	j.damage = damage
	j.histories = describeHistories(all, state.History.ClusterID())
	j.mu.Unlock()
	for _, key := range audit.Damaged {
		if _, known := before[key]; !known {
			l.log.Error("an object of the bucket is missing or corrupt", "key", key,
				"objects", len(damage))
			break
		}
	}
	if tiered != nil {
		j.tellAll(ctx, call{Mend: tiered}) // the next pass tells them again
	}
}

// tellAll sends a call to the live brokers, whatever they answer.
func (j *janitor) tellAll(ctx context.Context, c call) {
	l := j.link
	ctx, cancel := context.WithTimeout(ctx, l.node.RequestTimeout())
	defer cancel()
	control.ToBrokers[answer](ctx, l.control, control.LiveBrokers(l.node.Image()), Call, c)
}

func describeHistories(all []*bucket.Listing, clusterID string) (list []report.BucketHistory) {
	for _, l := range all {
		if l.Removed {
			continue
		}
		backups := l.Backups()
		h := report.BucketHistory{
			Name: l.Name(), Backups: len(backups), SameCluster: l.ClusterID() == clusterID,
			RetentionMillis: l.LongestKeep().Milliseconds(),
		}
		if len(backups) > 0 {
			h.LastBackup = backups[len(backups)-1].Time
		}
		list = append(list, h)
	}
	return list
}

func (j *janitor) findings() ([]report.BucketHistory, time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.histories, j.verified
}

// damagedKeys returns the damaged objects, sorted, except for the packs and the catalogs that a
// later catalog has replaced.
func (j *janitor) damagedKeys() []string {
	j.mu.Lock()
	keys := slices.Sorted(maps.Keys(j.damage))
	j.mu.Unlock()
	state := j.history.state.Load()
	return slices.DeleteFunc(keys, func(key string) bool {
		_, isTiered := bucket.HistoryOf(key).ParseKey(key)
		return !isTiered && !state.Uses(key) && !slices.Contains(state.Chain, key)
	})
}

// problems returns at most one for the tiers, and one for the last backup.
func (j *janitor) problems() (all []report.BucketProblem) {
	var tiered, others []string
	j.mu.Lock()
	damage := j.damage
	j.mu.Unlock()
	for _, key := range j.damagedKeys() {
		if damage[key].tiered {
			tiered = append(tiered, key)
		} else {
			others = append(others, key)
		}
	}
	add := func(keys []string, what, remedy string) {
		if keys == nil {
			return
		}
		name := damage[keys[0]].partition
		p := report.BucketProblem{Node: j.link.node.NodeID, What: what, Kind: report.BucketDamaged}
		first := keys[0]
		if name != "" {
			p.Topic = name[:strings.LastIndexByte(name, '-')]
			first += " of " + name
		}
		p.Why = fmt.Sprintf("%s missing or corrupt, first %s; %s",
			prose.Count(len(keys), "object"), first, remedy)
		all = append(all, p)
	}
	add(others, report.BackupIncomplete,
		`the next backup does not need that, so run "oncelog backup now"`)
	add(tiered, report.TierIncomplete, `a disk that has the records uploads them again; if this `+
		`lasts for ten minutes, put the object back, or give them up with "oncelog topic trim"`)
	return all
}
