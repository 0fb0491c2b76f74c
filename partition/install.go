package partition

import (
	"bufio"
	"cmp"
	"context"
	"path/filepath"
	"time"

	"oncelog/logdir"
	"oncelog/protocol"
)

// These are the steps 3 to 5 of replacement.go, in which a ready copy becomes the log.

const replacementChunk = 1 << 20 // the bytes of one append in step 4

// KeepOldLog says whether the log has records that its new copy lacks. Such a log is set aside
// however many others are, and its new copy needs room beside it.
func (m Mirror) KeepOldLog(keep bool) { m.p.mirror.precious.Store(keep) }

func (p *Partition) keepsOldLog() bool { return p.mirror.precious.Load() && p.keepsAside() }

// CheckRoom returns an error if the ready copy could run out of room in step 4. The old log would
// be gone by then.
func (m Mirror) CheckRoom() error {
	p := m.p
	readyFor := p.mirror.readyFor.Load()
	if readyFor == nil {
		return nil
	}
	info, err := p.env.fsys.Stat(filepath.Join(p.dir, readyName(*readyFor)))
	if err != nil {
		return nil // LoadReady reports it.
	}
	if p.keepsOldLog() {
		return p.env.dir.checkFree(info.Size())
	}
	return p.env.dir.checkFree(info.Size() - p.Size())
}

// Commit performs step 3 for a copy that [Mirror.LoadReady] has just returned. The caller must then
// call [Mirror.Replace], also after an error.
func (r *Replacement) Commit() error {
	p := r.f.p
	if err := p.Mirror().CheckRoom(); err != nil {
		return err
	}
	if err := r.sync(); err != nil {
		return err
	}
	return r.whileLeading(func() error {
		p.mirror.filled.Store(false)
		defer p.horizon.EndRemoval()
		if err := p.horizon.BeginRemoval(r.header.Horizon); err != nil {
			return err
		}
		return p.renameReplacement(r.name, logdir.ReplacementFile, nil)
	})
}

// awaits reports whether the log is to be filled from a committed copy. The horizon is lower again
// if the replica has since followed a leader with the old log.
func (p *Partition) awaits(h replacementHeader) bool {
	return p.horizon.Since(0).Horizon >= h.Horizon
}

// ReplacementEnd returns the end of a committed Replacement, or 0.
func (m Mirror) ReplacementEnd() int64 {
	h, _ := m.p.replacementHeaderOf(logdir.ReplacementFile) // An unreadable file is of no use.
	if !m.p.awaits(h) {
		return 0
	}
	return h.End
}

// Replace performs step 4, if it is due. The replica must lead at the mirrored epoch. If the file
// is damaged, the log keeps the batches before the damage, and the file is set aside.
func (m Mirror) Replace(ctx context.Context, epoch int32) error {
	p := m.p
	f := m.Follower(epoch)
	at, err := f.Position()
	if err != nil {
		return err
	}
	file, h, err := p.openReplacement(logdir.ReplacementFile)
	if file == nil {
		return err
	}
	if p.awaits(h) && at.End < h.End {
		err = f.refill(ctx, bufio.NewReaderSize(file, rescueBuffer), h)
	}
	err = cmp.Or(err, file.Close())
	if isDamage(err) {
		p.logger().Warn("the new copy of the log is damaged", "err", err)
		return p.inOwnDirectory(func() error { return p.setAsideUnused(logdir.ReplacementFile) })
	}
	return err
}

func (f *Follower) refill(ctx context.Context, from *bufio.Reader, h replacementHeader) error {
	err := f.Recopy(h.Start, h.Horizon, time.Now())
	var chunk []byte
	for err == nil && f.end < h.End {
		size := len(chunk)
		chunk, err = appendNextBatch(chunk, from)
		if err == nil && (len(chunk) >= replacementChunk ||
			protocol.Batch(chunk[size:]).Header().LastOffset()+1 >= h.End) {
			_, err = f.Append(Fetched{Records: chunk}, time.Now())
			chunk = chunk[:0]
		}
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		return err
	}
	f.p.mu.Lock()
	f.p.mirror.filled.Store(f.checkLocked() == nil)
	f.p.mu.Unlock()
	return f.sync()
}

// ExpireReplacement performs step 5 if it is due, and sets aside the copies that the log has done
// without. It removes a copy that is not ready, so no Replacement may be in use.
func (m Mirror) ExpireReplacement() error {
	p := m.p
	if !m.HasReplacement() {
		return nil
	}
	o := p.Offsets()
	whole := max(m.ReplacementEnd(), p.horizon.Since(0).Horizon, o.Start+1)
	if err := p.Tier().Sync(min(whole, o.HW)); err != nil {
		return err
	}
	return p.inOwnDirectory(func() error {
		stays, err := p.expireCommitted(o.HW)
		stays = !p.expireInterim() || stays
		err = cmp.Or(err, p.expireReady(o.End),
			removeIfExists(p.env.fsys, filepath.Join(p.dir, partialReplacement)))
		p.mirror.staged.Store(err != nil || stays || p.mirror.readyFor.Load() != nil)
		return err
	})
}

// expireCommitted reports whether the file of a committed copy is still needed. The caller holds
// syncMu.
func (p *Partition) expireCommitted(highWatermark int64) (stays bool, _ error) {
	h, err := p.replacementHeaderOf(logdir.ReplacementFile)
	switch {
	case err != nil:
		return true, err
	case !p.awaits(h):
		return false, p.setAsideUnused(logdir.ReplacementFile)
	case highWatermark < h.End:
		return true, nil
	case !p.mirror.filled.Load(): // The log may have reached that end with another history.
		return false, p.setAsideUnused(logdir.ReplacementFile)
	}
	return false, removeIfExists(p.env.fsys, filepath.Join(p.dir, logdir.ReplacementFile))
}

// expireInterim removes a follower's old log if the new one is whole and durable, and reports
// whether that is so.
func (p *Partition) expireInterim() (whole bool) {
	durable := p.log.Durable()
	if durable <= p.log.Start() || durable < p.horizon.Since(0).Horizon {
		return false
	}
	p.Mirror().RemoveInterim()
	return true
}

// RemoveInterim removes the old log that a follower keeps until its new log is whole. It does not
// block. After a promotion it does nothing, because the old log may be all that is left.
func (m Mirror) RemoveInterim() {
	p := m.p
	if !p.mirror.copies.Load() {
		return
	}
	p.env.scheduler.After(0, func(time.Time) { // It follows the task that has moved the old log.
		p.env.dir.removeCopiesIf(p.key, func(path string) bool {
			return hasMark(path, string(interimLog))
		})
	})
}

// expireReady sets the ready copy aside if another leader has continued the log, perhaps with
// another history of the source. The copy is still better than a shorter log that lacks keys. The
// caller holds syncMu.
func (p *Partition) expireReady(logEnd int64) error {
	readyFor := p.mirror.readyFor.Load()
	if readyFor == nil || logEnd <= *readyFor ||
		logEnd < min(p.horizon.Since(0).Horizon, p.Mirror().ReadyEnd()) {
		return nil
	}
	return p.setAsideReady()
}

// DropReplacement ends all Replacements after a promotion. It keeps the copies whose records the
// log may lack.
func (m Mirror) DropReplacement() error {
	p := m.p
	if !m.HasReplacement() {
		return nil
	}
	if err := m.ExpireReplacement(); err != nil {
		return err
	}
	err := p.inOwnDirectory(p.setAsideReplacements)
	p.mirror.staged.Store(err != nil)
	return err
}
