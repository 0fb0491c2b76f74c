package tiered

import (
	"cmp"
	"context"
	"errors"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

// A history begins in three steps, each of which a new director can repeat:
//
//  1. The controller records its name. From then on it refuses uploads to the old history.
//  2. If the old history may have newer manifests than the metadata, the controller records those.
//  3. The first catalog is written. It keeps the old history's cluster from deleting the tiers.

// begin chooses the history of a cluster that has none. One that v0.5.0 has left keeps its
// directory, unless another copy has used that since.
func (w *historyWriter) begin(
	ctx context.Context, b cluster.Bucket, anew bool,
) (*bucket.State, *cluster.Image, error) {
	if b.Token == "" || b.Origin != "" {
		return w.part(ctx, b, anew, "")
	}
	legacy := bucket.LegacyHistory(w.link.node.Image().ClusterID)
	own, foreign, err := bucket.CheckTokens(ctx, w.link.store, legacy, b)
	if err != nil {
		return nil, nil, err
	}
	if !own || foreign || b.Parted {
		b.Owed = foreign && !b.Written.IsZero()
		if own || foreign || b.Confirmed != "" {
			b.Origin = string(legacy)
		}
		return w.part(ctx, b, anew, "")
	}
	b.History = string(legacy)
	b.Token = bucket.LastToken()
	b, err = w.record(ctx, b, nil)
	if err != nil {
		return nil, nil, cmp.Or(w.checkUpgraded(), err)
	}
	return w.prepare(ctx, b, anew)
}

// checkUpgraded explains a refusal by a controller that knows no histories, or no level for them.
func (w *historyWriter) checkUpgraded() error {
	if b := w.link.node.Image().Bucket(); b.Version == 0 && b.Token != "" {
		return errUpgrading
	}
	return nil
}

// part gives the cluster a new history. reason says why it leaves the old one, if it has one.
func (w *historyWriter) part(
	ctx context.Context, b cluster.Bucket, anew bool, reason string,
) (*bucket.State, *cluster.Image, error) {
	old := bucket.History(b.History)
	b.Origin = cmp.Or(b.Last, b.Origin)
	if b.Origin == "" && old.IsLegacy() {
		b.Origin = b.History
	}
	if err := w.checkMounted(ctx, b); err == errOtherBucket && anew {
		if err := w.checkOnDisks(ctx); err != nil {
			return nil, nil, err
		}
		b.Origin = ""
	} else if err != nil {
		return nil, nil, err
	}
	h := bucket.NewHistory(w.link.node.Image().ClusterID)
	b.History = string(h)
	b.Next = ""
	b.Last = ""
	if keys := w.link.keys.Load(); anew && keys != nil && keys.Check(b.KeyID) != nil {
		b.KeyID = keys.First()
		b.Origin = ""
	}
	b.Owed = b.Owed || old != "" && !b.Written.IsZero()
	b.Written = time.Time{}
	b, err := w.record(ctx, b, nil)
	if err != nil {
		return nil, nil, err
	}
	if old != "" {
		w.link.log.Warn("continuing in a new history of the bucket; the old one keeps its backups",
			"old", old.Name(), "new", h.Name(), "reason", reason)
	}
	return w.prepare(ctx, b, anew)
}

// checkMounted keeps a cluster that has used a bucket from taking an empty mount point, or another
// bucket, for a new one.
func (w *historyWriter) checkMounted(ctx context.Context, b cluster.Bucket) error {
	used := b.Origin
	for l := range w.link.node.Image().RemoteLogs() {
		if used == "" && l.Start < l.End {
			used = l.Manifest
		}
	}
	if used == "" {
		return nil
	}
	for _, err := range w.link.store.List(ctx, string(bucket.HistoryOf(used))) {
		if !errors.Is(err, objstore.ErrNoDir) {
			return err
		}
	}
	return errOtherBucket
}

// prepare does what precedes the first catalog of the history of b.
func (w *historyWriter) prepare(
	ctx context.Context, b cluster.Bucket, anew bool,
) (*bucket.State, *cluster.Image, error) {
	l := w.link
	h := bucket.History(b.History)
	var err error
	if h.IsLegacy() {
		var foreign bool
		_, foreign, err = bucket.CheckTokens(ctx, l.store, h, b)
		if foreign {
			return w.part(ctx, b, anew, "another copy of this cluster was upgraded first")
		}
		if err == nil {
			err = bucket.WriteToken(ctx, l.store, h, b.Token)
		}
	} else {
		if !anew {
			err = w.checkMounted(ctx, b)
		}
		if err == nil {
			b, err = w.adoptManifests(ctx, b)
		}
		if err == nil {
			err = objstore.MakeDir(l.store, b.History)
		}
	}
	im := l.node.Image()
	if err != nil || im.Bucket().Version != b.Version {
		return nil, nil, cmp.Or(err, errOvertaken)
	}
	w.since = time.Now()
	w.oldest.Store(0)
	return &bucket.State{History: h, Header: bucket.Header{Origin: b.Origin}}, im, nil
}

// adoptManifests is step 2. The old history may have deleted the manifests of a copy that was
// stopped for long, and a repair or a recovery may have lost the record of the latest ones.
func (w *historyWriter) adoptManifests(
	ctx context.Context, b cluster.Bucket,
) (cluster.Bucket, error) {
	l := w.link
	if b.Origin == "" {
		return b, nil
	}
	if bucket.CatalogNumber(b.Origin) > 0 && !b.Parted {
		if _, err := bucket.Load(ctx, l.store, b.Origin, nil); !errors.Is(err,
			objstore.ErrDamaged) {
			return b, err // while that catalog exists, its objects do
		}
	}
	old, err := bucket.List(ctx, l.store, bucket.HistoryOf(b.Origin))
	if err != nil {
		return b, err
	}
	last, err := bucket.Load(ctx, l.store, old.Last().Key, nil)
	if err != nil && !errors.Is(err, objstore.ErrDamaged) {
		return b, err
	}
	var found []cluster.RemoteLog
	for _, tier := range bucket.SnapshotTiers(l.node.Image(), l.node.Config(),
		time.Now()).SortedLogs() {
		known := ""
		if last != nil && last.Tiers != nil && last.Tiers.Logs[tier.LogID] != nil {
			known = last.Tiers.Logs[tier.LogID].Manifest
		}
		record, err := w.findManifest(ctx, old.History, tier.Bounds, known, b.Parted)
		if err != nil {
			return b, err
		}
		if record.Manifest != "" {
			found = append(found, record)
		}
	}
	if b.Parted { // the new history is the successor of all of the old one
		b.Origin = cmp.Or(old.Last().Key, b.Origin)
	}
	return w.record(ctx, b, found)
}

// findManifest returns a record without a manifest unless the tier should take one of old.
func (w *historyWriter) findManifest(
	ctx context.Context, old bucket.History, tier bucket.Bounds, known string, parted bool,
) (found cluster.RemoteLog, _ error) {
	store := w.link.store
	key, newest, err := bucket.NewestManifest(ctx, store, old, tier.LogID, known)
	if err != nil || key == "" || key == tier.Manifest {
		return found, err
	}
	read, err := bucket.ReadManifest(ctx, store, tier.Manifest)
	own := &read
	if errors.Is(err, objstore.ErrDamaged) {
		own = nil
	} else if err != nil {
		return found, err
	}
	if start, ok := adopts(tier, own, newest, parted); ok {
		found = cluster.RemoteLog{
			TopicID: tier.Topic, Partition: tier.Partition, Manifest: key, Start: start,
		}
	}
	return found, nil
}

// checkOnDisks returns an error if a tier has records that its leader could not upload again.
func (w *historyWriter) checkOnDisks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.link.node.RequestTimeout())
	defer cancel()
	im := w.link.node.Image()
	asked := map[int32]bool{}
	for l := range im.RemoteLogs() {
		t := im.TopicByID(l.TopicID)
		if t == nil || l.Start >= l.End || asked[t.Partitions[l.Partition].Leader] {
			continue
		}
		leader := t.Partitions[l.Partition].Leader
		asked[leader] = true
		if leader < 0 {
			return partitionError{t.Name, l.Partition, errors.New("it has no leader")}
		}
		if _, err := w.link.call(ctx, leader, call{OnDisk: true}); err != nil {
			return err
		}
	}
	return nil
}
