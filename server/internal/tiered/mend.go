package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/log"
	"oncelog/partition"
)

// Any replica puts a damaged piece back under its key, if it has exactly those bytes. Otherwise the
// leader makes a new piece, which only later backups use.

// mend has the objects checked that the janitor has found damaged.
func (t *Tiering) mend(keys []string) {
	byLog := map[bucket.LogID][]string{}
	for _, key := range keys {
		if u, ok := bucket.HistoryOf(key).ParseKey(key); ok {
			byLog[u.LogID] = append(byLog[u.LogID], key)
		}
	}
	for id, keys := range byLog {
		t.skips.doubt(id, nil)
		t.guard.doubt(id, keys)
	}
}

// allPieces, as a suspect, stands for every piece of a replica.
const allPieces = "*"

// reviewFollowed begins to do the work of review for the records that only followers have.
func (t *Tiering) reviewFollowed() {
	for r := range t.link.node.Image().RemoteLogs() {
		if p := t.replicas().GetByID(r.TopicID, r.Partition); p != nil &&
			p.Tier().OutlastsLeader() {
			t.guard.doubt(idOf(p), []string{allPieces})
		}
	}
}

// remake has the leader replace an object in its next turn.
func (t *Tiering) remake(p *partition.Partition, key string) {
	if !t.leadsTier(t.link.node.Image(), idOf(p)) {
		return
	}
	t.logOf(p).addDamaged(key)
	t.markDue(idOf(p))
	t.urgent.Store(true)
	t.wake.send()
}

// localPieces returns those of a tier of which the replica has all records.
func localPieces(p *partition.Partition, m *manifest, r cluster.RemoteLog) []bucket.Piece {
	o := p.Offsets()
	return slices.DeleteFunc(inTier(m.Pieces, r), func(piece bucket.Piece) bool {
		return max(piece.Base, r.Start) < o.Start || piece.Next > o.End
	})
}

// putBackSuspects mends what the replica has of them. A damaged manifest hides the state of its
// pieces from the janitor, so they are all checked.
func (t *Tiering) putBackSuspects(
	ctx context.Context, p *partition.Partition, suspects []string,
) error {
	record := t.recordOf(p)
	hidden := slices.Contains(suspects, record.Manifest)
	if hidden {
		defer t.remake(p, record.Manifest)
	}
	m, err := t.loadManifestInTime(ctx, p, record)
	if err != nil {
		return unlessLasting(err)
	}
	for _, piece := range localPieces(p, m, record) {
		suspect := suspects[0] == allPieces || slices.Contains(suspects, piece.Key)
		if suspect || hidden {
			if err := unlessLasting(t.ensure(ctx, p, &piece, suspect)); err != nil {
				return err
			}
		}
	}
	return nil
}

// unlessLasting drops the damage that the janitor reports.
func unlessLasting(err error) error {
	if objstore.IsLasting(err) {
		return nil
	}
	return err
}

// review reads and mends all pieces that a leader has, for a full backup.
func (t *Tiering) review(ctx context.Context, p *partition.Partition) error {
	record := t.recordOf(p)
	m, err := t.loadManifestInTime(ctx, p, record)
	if err != nil {
		return unlessLasting(err)
	}
	var damage error
	for _, piece := range localPieces(p, m, record) {
		err := t.ensure(ctx, p, &piece, true)
		if unlessLasting(err) != nil {
			return err
		}
		damage = cmp.Or(damage, err)
	}
	if damage != nil { // the attempt fails, because its consistent point has the old manifest
		return fmt.Errorf("its tier is being uploaded again; repeat the backup later: %v", damage)
	}
	return nil
}

// ensureAll calls ensure for all pieces at once.
func (t *Tiering) ensureAll(
	ctx context.Context, p *partition.Partition, pieces []bucket.Piece, whole bool,
) []error {
	errs := make([]error, len(pieces))
	var reads sync.WaitGroup
	for i := range pieces {
		reads.Go(func() { errs[i] = t.ensure(ctx, p, &pieces[i], whole) })
	}
	reads.Wait()
	return errs
}

// ensure reads the index of a piece, or all of it, and mends it if necessary. It returns the damage
// if that remains.
func (t *Tiering) ensure(
	ctx context.Context, p *partition.Partition, piece *bucket.Piece, whole bool,
) error {
	err := t.ensureFrom(ctx, copyOf(p), piece, whole)
	if objstore.IsLasting(err) {
		t.remake(p, piece.Key)
	}
	return err
}

// A localCopy is the records of a partition on this node. See partition.Held.Read.
type localCopy struct {
	topic string
	bucket.LogID
	read func(from, to int64) ([]*io.SectionReader, []controlmarkers.Aborted, func(), error)
}

func copyOf(p *partition.Partition) localCopy {
	read := func(from, to int64) (
		parts []*io.SectionReader, aborted []controlmarkers.Aborted, _ func(), _ error,
	) {
		extents, err := p.Tier().Extents(from, to, math.MaxInt, false)
		if err == nil {
			aborted, err = p.Tier().Aborted(from, to)
		}
		for _, e := range extents {
			parts = append(parts, io.NewSectionReader(e.Slice, 0, int64(e.Len)))
		}
		return parts, aborted, func() { release(extents) }, err
	}
	return localCopy{p.Topic(), idOf(p), read}
}

// ensureFrom is like ensure, but only puts the piece back. If the bucket fails meanwhile, it
// returns that error instead of the damage.
func (t *Tiering) ensureFrom(
	ctx context.Context, c localCopy, piece *bucket.Piece, whole bool,
) error {
	read := func() error {
		if whole {
			return bucket.VerifyPiece(ctx, t.link.store, piece)
		}
		ctx, cancel := context.WithTimeout(ctx, hangTime)
		defer cancel()
		_, err := bucket.ReadIndex(ctx, t.link.store, piece)
		return err
	}
	damage := read()
	if !errors.Is(damage, objstore.ErrDamaged) {
		return damage
	}
	err := t.putBack(ctx, c, piece)
	if err == nil {
		err = read()
	}
	_, fromBucket := errors.AsType[bucketError](err)
	switch {
	case err == nil:
		t.link.log.Warn("uploaded a damaged object again", "topic", c.topic,
			"partition", c.Partition, "error", damage)
		return nil
	case fromBucket && !errors.Is(err, objstore.ErrNoDir), ctx.Err() != nil:
		return err
	}
	return damage
}

var errNotInPlace = errors.New("the object needs another key")

func (t *Tiering) putBack(ctx context.Context, c localCopy, piece *bucket.Piece) error {
	to, err := t.link.target(ctx)
	if err != nil {
		return err
	}
	if r := t.link.node.Image().RemoteLog(c.Topic, c.Partition); !piece.InTier(r.Start, r.End) {
		return errOvertaken
	}
	if !to.Owns(piece.Key) { // nobody would ever delete the object of a history that is gone
		ids, err := bucket.ListCatalogs(ctx, t.link.store, bucket.HistoryOf(piece.Key), 0)
		if err != nil || ids == nil {
			return cmp.Or(err, errNotInPlace)
		}
	}
	parts, aborted, release, err := c.read(piece.Base+piece.Lost, piece.Next)
	defer release()
	if err != nil || parts == nil {
		return cmp.Or(err, log.ErrOutOfRange)
	}
	return bucket.PutBack(ctx, t.link.store, piece, parts, aborted)
}

func (t *Tiering) loadManifestInTime(
	ctx context.Context, p *partition.Partition, record cluster.RemoteLog,
) (*manifest, error) {
	ctx, cancel := context.WithTimeout(ctx, hangTime)
	defer cancel()
	return t.loadManifest(ctx, t.logOf(p), record)
}

// unlessReplaced returns err, unless it is about a record that the metadata no longer has.
func (t *Tiering) unlessReplaced(p *partition.Partition, old cluster.RemoteLog, err error) error {
	if objstore.IsLasting(err) && t.recordOf(p).Manifest != old.Manifest {
		return nil
	}
	return err
}

// checkOnDisk is a leader's side of checkOnDisks.
func (t *Tiering) checkOnDisk() error {
	im := t.link.node.Image()
	for r := range im.RemoteLogs() {
		id := bucket.LogID{Topic: r.TopicID, Partition: r.Partition}
		p := t.replicas().GetByID(id.Topic, id.Partition)
		if r.Start >= r.End || !t.leadsTier(im, id) || p == nil || p.Offsets().Start <= r.Start {
			continue
		}
		err := fmt.Errorf("its leader has the offsets below %d only in the directory %s, which "+
			"this bucket lacks: mount the old bucket, or copy that over; if it is lost, let a "+
			"replica lead that has them, or else give those records up with "+
			`"oncelog topic trim"`, p.Offsets().Start,
			bucket.HistoryOf(r.Manifest).Name())
		return inPartition(p, err)
	}
	return nil
}
