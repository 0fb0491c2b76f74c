package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
)

// A historyWriter writes the catalogs while its node directs.
type historyWriter struct {
	link *link
	wake signal

	state     atomic.Pointer[bucket.State] // the last that was written or loaded, or nil
	oldest    atomic.Int64                 // see bucket.Update
	needsFull atomic.Bool                  // as when a catalog of the chain is damaged
	// A full catalog lets the collector delete what it lacks. So none is written between the
	// beginning of a backup and its own catalog.
	inBackup atomic.Bool

	writing  semaphore         // guards the fields below
	since    time.Time         // when state had its age
	compared int64             // the index of the last image whose tiers were found in state
	policy   *cluster.Security // of that image, as a backup has it
	// attempted means that a backup has begun since the last full catalog.
	attempted bool
}

func newHistoryWriter(l *link) *historyWriter {
	return &historyWriter{link: l, wake: newSignal(), writing: make(semaphore, 1)}
}

func (w *historyWriter) wakeUp() { w.wake.send() }

// run writes a catalog whenever the tiers have changed or one is due. It calls opened when it has
// begun to use a history.
func (w *historyWriter) run(opened func()) {
	l := w.link
	ctx := l.tasks.ctx
	failures := 0
	for {
		before := w.state.Load()
		var err error
		if l.directs() {
			err = w.update(ctx)
		}
		if after := w.state.Load(); after != nil &&
			(before == nil || before.History != after.History) {
			opened()
		}
		wait := l.taskInterval()
		if err == nil {
			failures = 0
		} else {
			wait = backoff(failures, wait)
			failures++
		}
		// A director that changes at the wrong moment is no problem.
		if _, fromBucket := errors.AsType[bucketError](err); ctx.Err() == nil &&
			(err == nil || fromBucket || failures > 3) {
			l.problems.set(catalogWork, "", err)
		}
		if !sleep.OrWake(ctx, wait, w.wake, nil) {
			return
		}
	}
}

// accessPause limits the catalogs that changes of logins and rights cause.
const accessPause = time.Second

// followAccess wakes the writer when a login or a right changes. A restore can name only those that
// have ended by the last catalog.
func (w *historyWriter) followAccess() {
	l := w.link
	ctx := l.tasks.ctx
	for last := l.node.Image(); ctx.Err() == nil; {
		changed := l.imageChanged()
		if im := l.node.Image(); !im.HasAccessOf(last) {
			last = im
			w.wakeUp()
			sleep.For(ctx, accessPause)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (w *historyWriter) update(ctx context.Context) error {
	if err := w.writing.acquire(ctx); err != nil {
		return err
	}
	defer w.writing.release()
	if s := w.state.Load(); s != nil && s.Key() == w.link.node.Image().Bucket().Last &&
		*w.link.checked.Load() == s.History && !w.isDue(s) {
		return nil
	}
	s, im, err := w.open(ctx, false)
	if err != nil || im.Bucket().Last == s.Key() && !w.isDue(s) {
		return err
	}
	return w.write(ctx, s, im, nil)
}

func (w *historyWriter) isDue(s *bucket.State) bool {
	n := w.link.node
	im := n.Image()
	keys := w.link.keys.Load()
	if s.Key() == "" || w.needsFull.Load() && !w.inBackup.Load() ||
		time.Since(w.since) >= catalogPause(n.Duration(retentionSetting)) ||
		keys != nil && keys.First() != im.Bucket().KeyID {
		return true
	}
	im = w.link.forBackup(im)
	// The policy of a single node is in its files, so it changes without the image.
	if (im.Index != w.compared || !reflect.DeepEqual(im.Security(), w.policy)) &&
		s.Tiers.Differs(bucket.SnapshotTiers(im, n.Config(), time.Now())) {
		return true
	}
	w.compared = im.Index
	w.policy = im.Security()
	return false
}

// beginBackup returns the state on which a backup builds, and the index of an image that is no
// older. anew accepts a bucket without the cluster's history.
func (w *historyWriter) beginBackup(ctx context.Context, anew bool) (*bucket.State, int64, error) {
	if err := w.writing.acquire(ctx); err != nil {
		return nil, 0, err
	}
	defer w.writing.release()
	s, im, err := w.open(ctx, anew)
	if err == nil && (s.Key() == "" || s.Key() != im.Bucket().Last || w.needsFull.Load()) {
		err = w.write(ctx, s, im, nil)
	}
	if err != nil {
		return nil, 0, err
	}
	w.link.problems.set(catalogWork, "", nil)
	w.inBackup.Store(true)
	w.attempted = true
	return w.state.Load(), w.link.node.Image().Index, nil
}

// verifyChain reads the catalogs on which the next one would depend. It returns the key of a
// damaged one, after which the next is full.
func (w *historyWriter) verifyChain(ctx context.Context) (damaged string, _ error) {
	s := w.state.Load()
	if s == nil {
		return "", nil
	}
	_, err := bucket.Load(ctx, w.link.store, s.Key(), nil)
	if !objstore.IsLasting(err) {
		return "", err
	}
	w.needsFull.Store(true)
	w.wakeUp()
	return cmp.Or(objstore.DamagedKey(err), s.Key()), nil
}

func (w *historyWriter) endBackup() { w.inBackup.Store(false) }

// writeBackup writes the catalog of a backup that has built on base. A full backup depends on
// no earlier catalog.
func (w *historyWriter) writeBackup(
	ctx context.Context, base *bucket.State, backup *bucket.Snapshot, full bool,
) error {
	if err := w.writing.acquire(ctx); err != nil {
		return err
	}
	defer w.writing.release()
	s, im, err := w.open(ctx, false)
	if err != nil {
		return err
	}
	if s.Key() == "" || s.Chain[0] != base.Chain[0] || s.Generation != base.Generation {
		return errOvertaken
	}
	if full {
		w.needsFull.Store(true)
	}
	return w.write(ctx, s, im, backup)
}

// write records, uploads and confirms the catalog that follows s. open has returned s and im.
func (w *historyWriter) write(
	ctx context.Context, s *bucket.State, im *cluster.Image, backup *bucket.Snapshot,
) error {
	l := w.link
	b := im.Bucket()
	keys := l.keys.Load()
	if keys != nil {
		b.KeyID = keys.First()
	}
	if err := keys.Check(b.KeyID); err != nil {
		return err
	}
	now := time.Now()
	u := bucket.Update{
		Number: bucket.CatalogNumber(b.Next) + 1, Backup: backup,
		Tiers:   bucket.SnapshotTiers(l.forBackup(im), l.node.Config(), now),
		Elapsed: now.Sub(w.since), Retention: l.node.Duration(retentionSetting),
		Abandon: !w.attempted, Oldest: w.oldest.Load(), Suffix: objstore.KeySuffix(b.KeyID),
	}
	u.Full = s.Key() == "" || (backup != nil || !w.inBackup.Load()) &&
		(w.needsFull.Load() || s.NeedsFull(u.Elapsed, u.Retention))
	c := s.Next(u)
	next, err := s.With(c)
	if err != nil {
		return err
	}
	b.Last = s.Key()
	b.Next = c.Key
	b, err = w.record(ctx, b, nil)
	if err != nil {
		return err
	}
	if err := c.Write(ctx, l.store); err != nil {
		return err
	}
	w.state.Store(next)
	w.since = now
	if u.Full {
		w.needsFull.Store(false)
		w.attempted = false
	}
	b.Last = c.Key
	b.Parted = false
	if next.Backup != nil {
		b.Written = next.Backup.Time
		b.Owed = false
	}
	_, err = w.record(ctx, b, nil)
	return err
}

// record replaces the state of the bucket that b was read from.
func (w *historyWriter) record(
	ctx context.Context, b cluster.Bucket, found []cluster.RemoteLog,
) (cluster.Bucket, error) {
	b.Version++
	state := &cluster.BucketState{Bucket: b, Found: found}
	err := w.link.change(ctx, cluster.BucketChange{State: state},
		func(im *cluster.Image) bool {
			is := im.Bucket()
			return is.Version == b.Version && is.History == b.History && is.Next == b.Next &&
				is.Last == b.Last
		})
	return b, err
}

// open returns the state of the history, and an image with the record of that state. It begins a
// history if the cluster has none for itself; the state then has no catalog yet.
func (w *historyWriter) open(
	ctx context.Context, anew bool,
) (*bucket.State, *cluster.Image, error) {
	l := w.link
	im, err := l.barrier(ctx)
	if err != nil {
		return nil, nil, err
	}
	b := im.Bucket()
	if directorOf(im) != l.node.NodeID {
		return nil, nil, errOvertaken
	}
	if b.History == "" {
		return w.begin(ctx, b, anew)
	}
	listed, err := l.listCatalogs(ctx, b)
	if err != nil {
		return nil, nil, err
	}
	v := judgeCatalogs(b, listed)
	if v.foreign {
		return w.part(ctx, b, anew, "another copy of this cluster has written to it")
	}
	if v.head == "" && b.Last == "" {
		return w.prepare(ctx, b, anew)
	}
	if keys := l.keys.Load(); keys != nil && keys.Check(b.KeyID) != nil {
		if !anew {
			return nil, nil, errKeyLost(keys.Check(b.KeyID))
		}
		return w.part(ctx, b, anew, "its key is lost")
	}
	s, err := w.load(ctx, cmp.Or(v.head, b.Last), v.head == "")
	unmounted := errors.Is(err, objstore.ErrNoDir)
	if unmounted && !anew { // the mount may be back before part looks for it
		return nil, nil, errOtherBucket
	}
	if unmounted || errors.Is(err, objstore.ErrDamaged) {
		return w.part(ctx, b, anew, err.Error())
	}
	return s, im, err
}

func errKeyLost(err error) error {
	return fmt.Errorf(`%w; if it is lost, begin anew with "oncelog backup now --full"`, err)
}

// load returns the state after a catalog. unlisted means that the catalog may be gone.
func (w *historyWriter) load(
	ctx context.Context, key string, unlisted bool,
) (*bucket.State, error) {
	known := w.state.Load()
	if unlisted {
		if _, err := bucket.ReadCatalog(ctx, w.link.store, key); err != nil {
			return nil, err
		}
	}
	s, err := bucket.Load(ctx, w.link.store, key, known)
	if err == nil && s != known {
		w.state.Store(s)
		w.since = time.Now()
		w.compared = 0
		w.attempted = true // the previous director may have
	}
	return s, err
}
