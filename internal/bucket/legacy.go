package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/internal/objstore"
)

// v0.5.0 wrote each backup as one document, whose manifests list all of its pieces. It told copies
// of a cluster apart by owner markers, which its formats call tokens.

func (h History) legacyBackups() string { return string(h) + "points/" }
func (h History) ownerMarkers() string  { return string(h) + "owner/" }

// listLegacyBackups returns the backups of v0.5.0 in a history, oldest first.
func listLegacyBackups(ctx context.Context, s objstore.Store, h History) (all []Backup, err error) {
	if !h.IsLegacy() {
		return nil, nil
	}
	for key, err := range s.List(ctx, h.legacyBackups()) {
		if err != nil {
			return nil, err
		}
		_, rest, _ := cutNumber(strings.TrimPrefix(key, h.legacyBackups()))
		name, isDocument := strings.CutSuffix(rest, ExtDocument)
		if t, err := time.Parse(keyTime, name); err == nil && isDocument {
			all = append(all, Backup{Key: key, Time: t})
		}
	}
	slices.SortFunc(all, func(a, b Backup) int { return cmp.Compare(a.Key, b.Key) })
	return all, nil
}

func readLegacyBackup(ctx context.Context, s objstore.Store, key string) (*Snapshot, error) {
	var p struct {
		Moment
		Metadata []byte   `json:"metadata"`
		Logs     []Bounds `json:"logs"`
	}
	if err := readDocument(ctx, s, key, &p); err != nil {
		return nil, err
	}
	im, err := cluster.DecodeBackup(p.Metadata)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	snapshot := &Snapshot{
		Moment: p.Moment, Metadata: p.Metadata, Topics: topicsOf(im), Logs: map[LogID]*Log{},
		legacy: true,
	}
	snapshot.NextProducerID = im.NextProducerID()
	for _, l := range p.Logs {
		snapshot.Logs[l.LogID] = &Log{Bounds: l}
	}
	if err := snapshot.check(); err != nil {
		return nil, objstore.Corrupt(key, err)
	}
	return snapshot, nil
}

// LastToken returns an owner marker after which no copy of a cluster that runs v0.5.0 writes or
// deletes.
func LastToken() string { return fmt.Sprintf("%016x-%s", math.MaxInt64, random()) }

// WriteToken uploads an owner marker.
func WriteToken(ctx context.Context, s objstore.Store, h History, token string) error {
	return objstore.PutBytes(ctx, s, h.ownerMarkers()+token, []byte(token+"\n"))
}

// CheckTokens reports whether h has an owner marker of the cluster whose state is b, and whether
// another copy of that cluster has written a later marker.
func CheckTokens(
	ctx context.Context, s objstore.Store, h History, b cluster.Bucket,
) (own, foreign bool, err error) {
	latest, _, _ := cutNumber(b.Token)
	for key, err := range s.List(ctx, h.ownerMarkers()) {
		if errors.Is(err, objstore.ErrNoDir) {
			break
		}
		if err != nil {
			return false, false, err
		}
		token := strings.TrimSuffix(strings.TrimPrefix(key, h.ownerMarkers()), objstore.TempSuffix)
		n, _, _ := cutNumber(token)
		switch {
		case token == b.Token, token == b.Confirmed:
			own = true
		case n > 0 && n >= latest:
			foreign = true
		}
	}
	return own, foreign, nil
}
