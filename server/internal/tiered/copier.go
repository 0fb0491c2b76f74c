package tiered

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// A copier is a leader's part in the backups.
type copier struct {
	link         *link
	tiering      *Tiering
	replicas     func() *partition.LogDirs
	coordinators *handler.Coordinators

	pinning semaphore // held while one round replaces another
	round   atomic.Pointer[round]

	// The current round owns these.
	base    *bucket.State // nil before the first
	pending pending
}

func newCopier(
	l *link, t *Tiering, replicas func() *partition.LogDirs, coordinators *handler.Coordinators,
) *copier {
	return &copier{
		link: l, tiering: t, replicas: replicas, coordinators: coordinators,
		pinning: make(semaphore, 1),
	}
}

// pending has the pieces of the logs that have changed since the last backup. It outlasts a round
// that fails, so that the next one goes on from there.
type pending struct {
	mu     sync.Mutex
	pieces map[bucket.LogID][]bucket.Piece
}

func (p *pending) get(id bucket.LogID) ([]bucket.Piece, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pieces, ok := p.pieces[id]
	return pieces, ok
}

func (p *pending) set(id bucket.LogID, pieces []bucket.Piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pieces[id] = slices.Clone(pieces)
}

func (p *pending) add(id bucket.LogID, piece bucket.Piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, _ := slices.BinarySearchFunc(p.pieces[id], piece.Base,
		func(other bucket.Piece, base int64) int { return cmp.Compare(other.Base, base) })
	p.pieces[id] = slices.Insert(p.pieces[id], at, piece)
}

// A copyOrder tells the leaders what the bucket has already.
type copyOrder struct {
	Catalog string   `json:"catalog"`
	Full    bool     `json:"full,omitempty"`  // no pack of an earlier backup may be used
	Avoid   []string `json:"avoid,omitempty"` // packs that are damaged or wasteful
}

// A pinnedLog is one partition in a backup that is being made.
type pinnedLog struct {
	bucket.Bounds
	replica    *partition.Partition
	epoch      int32
	internal   bool
	pieces     []bucket.Piece // unless they are pending
	sparseTier bool
	gone       atomic.Bool // its topic was deleted before its copy
	unpinned   sync.Once
}

func (pl *pinnedLog) unpin() { pl.unpinned.Do(pl.replica.Tier().Unpin) }

// pinLog returns nil if the replica has failed.
func (c *copier) pinLog(p *partition.Partition, epoch int32) *pinnedLog {
	for {
		record := c.tiering.recordOf(p)
		pin, err := p.Tier().Pin()
		if err != nil {
			return nil
		}
		if record != c.tiering.recordOf(p) { // the manifest must be that of the pinned tier
			continue
		}
		pl := &pinnedLog{
			Bounds:  bucket.Bounds{LogID: idOf(p), Start: pin.Start, Compacted: pin.Compacted},
			replica: p, epoch: epoch, internal: cluster.IsInternal(p.Topic()),
		}
		if pin.Tier.Start < pin.Tier.End {
			pl.Manifest = record.Manifest
			pl.TieredEnd = pin.Tier.End
			pl.LastEpoch = pin.Tier.LastEpoch
		}
		return pl
	}
}

// copy uploads what the bucket lacks of the logs, and returns how they differ from the last backup.
// A partition that fails lets the others finish, because the next attempt can use their pieces.
func (c *copier) copy(
	ctx context.Context, o *copyOrder, logs []*pinnedLog, copied *atomic.Int64,
) (changes []bucket.LogChange, _ error) {
	to, err := c.link.target(ctx)
	if err != nil {
		return nil, err
	}
	if !to.Owns(o.Catalog) {
		return nil, errOvertaken
	}
	base, err := bucket.Load(ctx, c.link.store, o.Catalog, c.base)
	if err != nil {
		return nil, err
	}
	if c.base == nil || c.base.History != base.History || c.base.Generation != base.Generation {
		c.pending.pieces = map[bucket.LogID][]bucket.Piece{}
	}
	c.base = base
	job := newCopyJob(c, o, newPacker(c.link, to, base.Generation, &c.pending, copied))
	var failed error
	for _, pl := range logs {
		if ctx.Err() != nil || job.packer.isDown() {
			break
		}
		err := job.addLog(ctx, pl)
		pl.unpin() // its extents stay readable
		failed = cmp.Or(failed, pl.unlessDeleted(c.link.node.Image(), err))
	}
	if err := cmp.Or(job.packer.finish(ctx), failed, ctx.Err()); err != nil {
		return nil, err
	}
	for _, pl := range logs {
		if change, differs := job.changeOf(pl); differs {
			changes = append(changes, change)
		}
	}
	return changes, nil
}

// unlessDeleted returns the error of a log, or else marks a log whose topic is gone.
func (pl *pinnedLog) unlessDeleted(im *cluster.Image, err error) error {
	if err != nil && im.TopicByID(pl.Topic) == nil {
		pl.gone.Store(true)
		return nil
	}
	return inPartition(pl.replica, err)
}
