package partition

import "time"

// minEarlyRollBytes is the minimum size of an active segment that is rolled early.
const minEarlyRollBytes = 4 << 20

// rollLocked starts a new segment at the log end offset.
func (p *Partition) rollLocked(now time.Time) error {
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	base, rolled, err := p.log.Roll(now)
	if err == nil && rolled {
		p.afterRollLocked(base)
	}
	return err
}

// afterRollLocked snapshots the producer state at the base of a new segment and arranges for the
// cleaner to evaluate the previous one.
func (p *Partition) afterRollLocked(base int64) {
	p.producers.snapshots.write(p.producers.table, base)
	if p.cfg.Load().CleanupCompact {
		p.cleaning.enqueueAt = min(p.cleaning.enqueueAt, base)
	}
	if w, ok := p.env.tier.(RollWatcher); ok && p.cfg.Load().Tiered {
		w.Rolled(p)
	}
}

// rollEarlyLocked implements config.Topic.RollEarly. It rolls the active segment once that is
// larger than the rest of the log, so that the cleaner can compact it. A coordinator's load time
// then depends on its live keys, not on segment.bytes. A log without superseded records doubles
// between early rolls, which bounds their number.
func (p *Partition) rollEarlyLocked(now time.Time) error {
	cfg := p.cfg.Load()
	active := p.log.ActiveSize()
	if active < minEarlyRollBytes || !cfg.RollEarly || !cfg.CleanupCompact || p.env.cleaner == nil {
		return nil
	}
	if all := p.log.Size(); float64(active) <= max(cfg.MinCleanableDirtyRatio, 0.5)*float64(all) {
		return nil
	}
	err := p.rollLocked(now)
	if err == nil {
		p.syncs.request()
	}
	return err
}
