package bucket

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// A tier can be found without the metadata, because its directory holds only committed records.

// listTier returns the manifests and the pieces in a partition's directory, newest first.
func listTier(
	ctx context.Context, s objstore.Store, h History, id LogID,
) (manifests, pieces []string, err error) {
	for key, err := range s.List(ctx, h.tierDir(id)) {
		_, ours := h.ParseKey(key)
		switch {
		case errors.Is(err, objstore.ErrNoDir):
		case err != nil:
			return nil, nil, err
		case !ours, strings.HasSuffix(key, objstore.TempSuffix):
		case strings.Contains(key, ExtDocument):
			manifests = append(manifests, key)
		default:
			pieces = append(pieces, key)
		}
	}
	newestFirst := func(a, b string) int { return cmp.Compare(b, a) }
	slices.SortFunc(manifests, newestFirst)
	slices.SortFunc(pieces, newestFirst)
	return manifests, pieces, nil
}

// NewestManifest returns the last readable manifest of a partition in a history, or else the one
// with the key fallback. Its key is "" if there is none.
func NewestManifest(
	ctx context.Context, s objstore.Store, h History, id LogID, fallback string,
) (key string, m Manifest, err error) {
	keys, _, err := listTier(ctx, s, h, id)
	if err != nil {
		return "", m, err
	}
	for _, key := range append(keys, fallback) {
		m, err := ReadManifest(ctx, s, key)
		if !errors.Is(err, objstore.ErrDamaged) {
			return key, m, err
		}
	}
	return "", Manifest{}, nil
}

// TierRun returns the tiered pieces that follow each other without a gap, and end with the last.
func (m Manifest) TierRun() (run []Piece) {
	for _, p := range m.Pieces {
		if p.IndexBytes == 0 {
			continue
		}
		if n := len(run); n > 0 && run[n-1].Next < p.Base {
			run = nil
		}
		run = append(run, p)
	}
	return run
}

// RebuildManifest returns the pieces of [start, end) that it finds without the manifest lost. It
// reads those that the previous manifest lacks.
func RebuildManifest(
	ctx context.Context, s objstore.Store, lost string, start, end int64,
) (Manifest, error) {
	h := HistoryOf(lost)
	origin, _ := h.ParseKey(lost)
	_, previous, err := NewestManifest(ctx, s, h, origin.LogID, "")
	if err != nil {
		return Manifest{}, err
	}
	_, keys, err := listTier(ctx, s, h, origin.LogID)
	if err != nil {
		return Manifest{}, err
	}
	all := slices.DeleteFunc(previous.Pieces, func(p Piece) bool { return !p.InTier(start, end) })
	for _, key := range keys { // of two attempts, the later one was recorded
		u, _ := h.ParseKey(key)
		if u.Index > origin.Index ||
			slices.ContainsFunc(all, func(p Piece) bool { return p.Key == key }) {
			continue
		}
		p, err := describePiece(ctx, s, key)
		overlaps := func(other Piece) bool { return p.Base < other.Next && other.Base < p.Next }
		if err == nil && p.InTier(start, end) && !slices.ContainsFunc(all, overlaps) {
			all = append(all, p)
		} else if err != nil && !errors.Is(err, objstore.ErrDamaged) {
			return Manifest{}, err
		}
	}
	slices.SortFunc(all, func(a, b Piece) int { return cmp.Compare(a.Next, b.Next) })
	return Manifest{Pieces: all}, nil
}

// describePiece reads a tiered piece. Its batches end where the rest is a valid index for them.
func describePiece(ctx context.Context, s objstore.Store, key string) (Piece, error) {
	r, size, err := s.Get(ctx, key, 0, -1)
	if err != nil {
		return Piece{}, err
	}
	defer r.Close()
	scan := newTierScanner()
	if _, err := io.CopyBuffer(scan, r, make([]byte, runBytes)); err != nil &&
		!errors.Is(err, protocol.ErrCorrupt) {
		return Piece{}, err
	}
	p := scan.piece // The piece describes the batches that were whole.
	p.Key = key
	p.IndexBytes = size - p.Bytes
	p.Written = time.Now().UnixMilli()
	if p.Bytes == 0 || p.IndexBytes == 0 || p.IndexBytes > ChunkBytes*16 {
		return p, objstore.Corrupt(key, "it is no tiered piece")
	}
	trailer := make([]byte, p.IndexBytes)
	if err := objstore.ReadAt(ctx, s, key, trailer, p.Bytes); err != nil {
		return p, err
	}
	index, ok := parseIndex(trailer, p.Bytes)
	if !ok || !slices.Equal(index.Chunks, scan.chunks[:min(len(index.Chunks), len(scan.chunks))]) {
		return p, objstore.Corrupt(key, "its index does not match")
	}
	p.IndexCRC = crc32.Checksum(trailer, castagnoli)
	return p, nil
}

// LatestTiers returns the tiers of a catalog, with what was tiered after it. If that is partial,
// an earlier catalog may stand in for a damaged one, and may lack topics.
func LatestTiers(
	ctx context.Context, s objstore.Store, key string, partial bool,
) (*Snapshot, error) {
	state, err := Load(ctx, s, key, nil)
	if err != nil && partial {
		state, err = loadOrEarlier(ctx, s, key)
	}
	if err != nil {
		return nil, err
	}
	tiers := state.Tiers.clone()
	for _, l := range state.Tiers.SortedLogs() {
		bounds, err := newestTier(ctx, s, state.History, l.Bounds, math.MaxInt64)
		if err != nil {
			return nil, err
		}
		tiers.Logs[l.LogID] = &Log{Bounds: bounds}
	}
	return tiers, nil
}

// newestTier returns the bounds of a tier as far as a history's directory has it, without the
// pieces from an offset on. known are those of a catalog, or only have the partition.
func newestTier(
	ctx context.Context, s objstore.Store, h History, known Bounds, below int64,
) (Bounds, error) {
	key, m, err := NewestManifest(ctx, s, h, known.LogID, known.Manifest)
	run := slices.DeleteFunc(m.TierRun(),
		func(p Piece) bool { return p.Next <= known.Start || p.Base >= below })
	if err != nil || len(run) == 0 {
		return known, err
	}
	last := run[len(run)-1]
	b := Bounds{
		LogID: known.LogID, Start: max(known.Start, run[0].Base), End: last.Next, Manifest: key,
		TieredEnd: last.Next, LastEpoch: last.LastEpoch,
	}
	for _, p := range run {
		b.Bytes += p.Bytes
		b.Compacted = b.Compacted || p.Sparse
	}
	b.TieredBytes = b.Bytes
	return b, nil
}

// LaterTiers names the tiered topics of a history's last catalog that its last backup lacks, and
// those whose tiers have later records. It returns nothing for an earlier backup.
func (b Backup) LaterTiers(
	ctx context.Context, s objstore.Store,
) (missing, grown []string, _ error) {
	l, err := List(ctx, s, b.History())
	if err != nil || l.Last().Key == "" {
		return nil, nil, err
	}
	backups := l.Backups()
	if len(backups) == 0 || backups[len(backups)-1].Key != b.Key {
		return nil, nil, nil
	}
	state, err := Load(ctx, s, l.Last().Key, nil)
	if err != nil || state.Backup == nil {
		return nil, nil, err
	}
	for id, tier := range state.Tiers.Logs {
		switch topic := state.Tiers.Topics[id.Topic]; {
		case topic == nil:
		case state.Backup.Topics[id.Topic] == nil:
			missing = append(missing, topic.Name)
		case !slices.Contains(grown, topic.Name):
			newest, err := newestTier(ctx, s, state.History, tier.Bounds, math.MaxInt64)
			if err != nil { // The catalog has what was tiered before it.
				newest = tier.Bounds
			}
			if newest.TieredEnd > state.Backup.LogOf(id).End {
				grown = append(grown, topic.Name)
			}
		}
	}
	slices.Sort(missing)
	slices.Sort(grown)
	return slices.Compact(missing), slices.Compact(grown), nil
}

// HasFullerBackup reports whether the history has a readable backup with topics, which a restore of
// its tiers passes over.
func (b Backup) HasFullerBackup(ctx context.Context, s objstore.Store) (bool, error) {
	l, err := List(ctx, s, b.History())
	if err != nil {
		return false, err
	}
	for _, backup := range slices.Backward(l.Backups()) {
		summary, err := backup.ReadSummary(ctx, s)
		if err != nil && !objstore.IsLasting(err) {
			return false, err
		}
		if err == nil && summary.Topics > 0 {
			return true, nil
		}
	}
	return false, nil
}
