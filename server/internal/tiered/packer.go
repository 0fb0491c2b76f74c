package tiered

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/internal/bucket"
	"oncelog/partition"
)

const (
	maxPackBytes = 256 << 20
	// maxPackSources bounds the files that a pack keeps open.
	maxPackSources = 1024
	// ownPackBytes is the size from which a piece shares no pack. Its request costs next to
	// nothing.
	ownPackBytes = 32 << 20
	packWorkers  = 4
)

// A packer gathers pieces in packs, and uploads those. One goroutine calls its methods.
type packer struct {
	link       *link
	target     target
	generation int64
	pending    *pending
	copied     *atomic.Int64

	open    []*openPack
	slots   semaphore
	uploads sync.WaitGroup

	mu     sync.Mutex
	failed error // the first
	down   bool  // the bucket has failed
}

type openPack struct {
	bucket.Pack
	class   class
	logs    []*pinnedLog // of each piece
	extents []partition.Extent
}

func newPacker(l *link, to target, generation int64, p *pending, copied *atomic.Int64) *packer {
	return &packer{
		link: l, target: to, generation: generation, pending: p, copied: copied,
		slots: make(semaphore, packWorkers),
	}
}

// add takes over adjacent extents. The offsets below uploaded were in the bucket before.
func (p *packer) add(
	ctx context.Context, pl *pinnedLog, extents []partition.Extent, uploaded int64,
) {
	for len(extents) > 0 {
		var sources []*io.SectionReader
		bytes := int64(0)
		for _, e := range extents[:min(len(extents), stepExtents)] {
			if bytes >= bucket.LargePiece {
				break
			}
			sources = append(sources, io.NewSectionReader(e.Slice, 0, int64(e.Len)))
			bytes += int64(e.Len)
		}
		piece := extents[:len(sources)]
		extents = extents[len(sources):]
		pack := new(openPack)
		if bytes < ownPackBytes {
			pack = p.packOf(classOf(bytes, piece[0].Base < uploaded, pl.Topic))
		}
		pack.Add(piece[0].Base, piece[len(piece)-1].Next, sources)
		pack.logs = append(pack.logs, pl)
		pack.extents = append(pack.extents, piece...)
		if bytes >= ownPackBytes || pack.Size() >= maxPackBytes-ownPackBytes ||
			pack.Sources() >= maxPackSources {
			p.start(ctx, pack)
		}
	}
}

func (p *packer) packOf(c class) *openPack {
	for _, pack := range p.open {
		if pack.class == c {
			return pack
		}
	}
	pack := &openPack{class: c}
	p.open = append(p.open, pack)
	return pack
}

func (p *packer) start(ctx context.Context, pack *openPack) {
	p.open = slices.DeleteFunc(p.open, func(other *openPack) bool { return other == pack })
	if err := p.slots.acquire(ctx); err != nil {
		release(pack.extents)
		p.note(err)
		return
	}
	p.uploads.Go(func() {
		defer p.slots.release()
		defer release(pack.extents)
		if !p.isDown() {
			p.note(p.upload(ctx, pack))
		}
	})
}

func (p *packer) upload(ctx context.Context, pack *openPack) (failed error) {
	key := p.target.NewPackKey(p.link.node.NodeID, p.generation, pack.Size(), p.target.suffix)
	pieces, err := pack.Upload(ctx, p.link.store, key)
	if source, ok := errors.AsType[bucket.SourceError](err); ok {
		pl := pack.logs[source.Index]
		return inPartition(pl.replica, unreadable(pl.replica, pl.epoch, source.Err))
	}
	if err != nil {
		return err
	}
	p.copied.Add(pack.Size())
	for i, pl := range pack.logs {
		// A replica that no longer leads may have been truncated.
		if _, deposed := pl.replica.Leader().Offsets(pl.epoch); deposed != nil {
			failed = cmp.Or(failed, pl.unlessDeleted(p.link.node.Image(), deposed))
		} else {
			p.pending.add(pl.LogID, pieces[i])
		}
	}
	return failed
}

// unreadable reports a failure to read a log, and returns the error for the caller.
func unreadable(p *partition.Partition, epoch int32, err error) error {
	if _, deposed := p.Leader().Offsets(epoch); deposed != nil {
		return deposed // its log may have been truncated
	}
	p.Tier().Unreadable(err)
	return err
}

func release(extents []partition.Extent) {
	for _, e := range extents {
		e.Release()
	}
}

func (p *packer) note(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, fromBucket := errors.AsType[bucketError](err)
	if p.failed == nil || fromBucket && !p.down {
		p.failed = err
	}
	p.down = p.down || fromBucket
}

func (p *packer) isDown() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.down
}

// settle uploads the open packs, and waits for all uploads.
func (p *packer) settle(ctx context.Context) {
	for len(p.open) > 0 {
		p.start(ctx, p.open[0])
	}
	p.uploads.Wait()
}

// finish is like settle, and returns the first failure.
func (p *packer) finish(ctx context.Context) error {
	p.settle(ctx)
	return p.failed
}
