package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const (
	// hangTime is longer than a store's own timeouts.
	hangTime = 5 * time.Minute
	// settleTime is how long a node waits for a new history before it reports that as a problem.
	settleTime = 5 * time.Second
)

var (
	errOvertaken   = errors.New("the metadata has changed meanwhile")
	errNoHistory   = errors.New("the cluster has not begun its history in the bucket yet")
	errUpgrading   = errors.New("uploads pause until every node runs the new release")
	errOtherBucket = errors.New("the bucket is not the one that this cluster has used, so " +
		"nothing is copied: mount it, correct " + urlSetting + ", or begin anew with " +
		`"oncelog backup now --full"`)
)

// A link is a node's access to the bucket and to the metadata about it.
type link struct {
	node     *handler.Node
	control  control.Client
	log      *slog.Logger
	store    objstore.Store // nil without a bucket
	tasks    tasks
	problems problems
	amend    func(*cluster.Image) *cluster.Image // see Options.ForBackup

	keys     atomic.Pointer[objstore.Keyring]
	checking semaphore
	checked  atomic.Pointer[bucket.History] // the last check has found it to be this cluster's
	absent   atomic.Bool                    // the last answer of the bucket lacked the history
}

func newLink(o Options) *link {
	l := &link{node: o.Node, control: o.Control, log: o.Logger, checking: make(semaphore, 1)}
	l.tasks.ctx, l.tasks.cancel = context.WithCancel(context.Background())
	l.amend = o.ForBackup
	l.problems.log = o.Logger
	l.checked.Store(new(bucket.History))
	return l
}

func (l *link) history() bucket.History { return bucket.History(l.node.Image().Bucket().History) }

func (l *link) forBackup(im *cluster.Image) *cluster.Image {
	if l.amend == nil {
		return im
	}
	return l.amend(im)
}

func (l *link) taskInterval() time.Duration { return l.node.Duration(taskSetting) }

func (l *link) imageChanged() <-chan struct{} { return l.node.Metadata.Load().Changed() }

// directorOf returns the broker that writes the catalogs and deletes, or -1.
func directorOf(im *cluster.Image) int32 {
	for _, b := range im.Brokers() {
		if !b.Fenced && !b.InControlledShutdown {
			return b.ID
		}
	}
	return -1
}

func (l *link) directs() bool { return directorOf(l.node.Image()) == l.node.NodeID }

// readKeys keeps the old keys after an error.
func (l *link) readKeys() error {
	keys, err := bucket.ReadKeys(l.node.Config())
	if err == nil {
		l.keys.Store(keys)
	}
	return err
}

// barrier returns an image that has everything which was committed before the call.
func (l *link) barrier(ctx context.Context) (*cluster.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, l.node.RequestTimeout())
	defer cancel()
	if err := l.node.Barrier(ctx); err != nil {
		return nil, fmt.Errorf("the controller does not answer: %w", err)
	}
	return l.node.Image(), nil
}

// call sends a call to a broker, which may be this node.
func (l *link) call(ctx context.Context, broker int32, c call) (answer, error) {
	return control.ToBroker[answer](ctx, l.control, broker, Call, c)
}

// change has the controller decide c. Whatever the answer, it then reports whether this node's
// image is as done expects, because a repetition of a successful change is refused.
func (l *link) change(
	ctx context.Context, c cluster.BucketChange, done func(*cluster.Image) bool,
) error {
	ctx, cancel := context.WithTimeout(ctx, l.node.RequestTimeout())
	defer cancel()
	_, err := control.ToController[control.None](ctx, l.control, Change, c)
	if done(l.node.Image()) {
		return nil
	}
	failed := l.node.Barrier(ctx)
	if done(l.node.Image()) {
		return nil
	}
	return cmp.Or(err, failed, errOvertaken)
}

// A target is where and how a node uploads.
type target struct {
	bucket.History
	suffix string // of the keys
}

// target returns an error unless this node has found the cluster's history in the bucket.
func (l *link) target(ctx context.Context) (target, error) {
	b := l.node.Image().Bucket()
	h := bucket.History(b.History)
	if h == "" || *l.checked.Load() != h {
		if err := l.check(ctx); err != nil {
			return target{}, err
		}
		b = l.node.Image().Bucket()
		h = *l.checked.Load()
	}
	if h == "" {
		return target{}, errOvertaken
	}
	keys := l.keys.Load()
	id := cmp.Or(b.KeyID, keys.First())
	return target{h, objstore.KeySuffix(id)}, keys.Check(id)
}

// check finds out whether the cluster still has its history for itself.
func (l *link) check(ctx context.Context) error {
	if err := l.checking.acquire(ctx); err != nil {
		return err
	}
	defer l.checking.release()
	b := l.node.Image().Bucket()
	listed, err := l.listCatalogs(ctx, b)
	if err == nil && judgeCatalogs(b, listed).foreign { // the image may lag behind the listing
		var im *cluster.Image
		im, err = l.barrier(ctx)
		if err == nil && im.Bucket().History == b.History {
			b = im.Bucket()
		}
	}
	if err != nil {
		return err
	}
	switch {
	case b.History == "" && b.Token != "" && !b.Parted:
		err = errUpgrading
	case b.Last == "", judgeCatalogs(b, listed).foreign:
		err = errNoHistory
	case len(listed) == 0:
		err = errOtherBucket
		l.absent.Store(true)
	default:
		l.checked.Store(new(bucket.History(b.History)))
		l.absent.Store(false)
		return nil
	}
	l.checked.Store(new(bucket.History))
	return err
}

// listCatalogs returns those of the history from the last known one on.
func (l *link) listCatalogs(ctx context.Context, b cluster.Bucket) ([]bucket.CatalogID, error) {
	if b.History == "" {
		return nil, nil
	}
	ids, err := bucket.ListCatalogs(ctx, l.store, bucket.History(b.History),
		bucket.CatalogNumber(b.Last))
	if errors.Is(err, objstore.ErrNoDir) {
		return nil, nil
	}
	return ids, err
}

// watch repeats the check. It calls lost when the director has to act, and hangs when the bucket
// does not answer.
func (l *link) watch(lost, hangs func()) {
	ctx := l.tasks.ctx
	failures := 0
	settled := time.Now()
	for {
		timer := time.AfterFunc(hangTime, func() {
			l.checked.Store(new(bucket.History))
			l.problems.set(checkWork, "", bucketError{errors.New("it does not answer")})
			hangs()
		})
		err := cmp.Or(l.readKeys(), l.check(ctx))
		timer.Stop()
		if err == nil {
			err = l.keys.Load().Check(l.node.Image().Bucket().KeyID)
		}
		wait := l.taskInterval()
		if err == nil {
			failures = 0
		} else {
			wait = backoff(failures, wait)
			failures++
		}
		// The director reports why it cannot begin a history.
		waits := errors.Is(err, errNoHistory) || errors.Is(err, errUpgrading)
		if waits || errors.Is(err, errOtherBucket) {
			lost()
		}
		if !waits {
			settled = time.Now()
		} else if errors.Is(err, errNoHistory) || time.Since(settled) < settleTime {
			err = nil
		}
		if ctx.Err() == nil {
			l.problems.set(checkWork, "", err)
		}
		if !sleep.For(ctx, wait) {
			return
		}
	}
}
