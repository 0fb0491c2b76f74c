package tiered

import (
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
)

// The decisions about a history are pure.

// A verdict says what the listing of a history means for its cluster.
type verdict struct {
	head    string // the cluster's last catalog, or "" if it is not listed
	foreign bool   // another copy of the cluster has written since
}

// judgeCatalogs compares the metadata with a listing. The controller records each catalog before
// its upload, so one that it does not know at the end of the history is another's. An unknown one
// before that may be a late upload of this cluster.
func judgeCatalogs(b cluster.Bucket, listed []bucket.CatalogID) (v verdict) {
	latest := bucket.CatalogNumber(b.Next)
	for _, id := range listed {
		switch {
		case id.Key == b.Next, id.Key == b.Last:
			v.head = id.Key
		case id.Number >= latest:
			v.foreign = true
		}
	}
	return v
}

// catalogPause returns the longest time between two catalogs.
func catalogPause(retention time.Duration) time.Duration {
	return min(retention/10, bucket.MaxCatalogPause)
}

// adopts reports whether a new history takes the old one's newest manifest for a tier, and returns
// the tier's start. own is nil if the tier's manifest is damaged. parted means that the metadata
// may be behind the logs. The tier's end stays, because only the leader can tell whether later
// pieces fit its log; see regain.
func adopts(
	l bucket.Bounds, own *bucket.Manifest, newest bucket.Manifest, parted bool,
) (int64, bool) {
	run := newest.TierRun()
	if len(run) == 0 || l.Start >= l.End {
		return l.Start, len(run) > 0 && parted
	}
	// A cluster and its clone may use the same leader epochs, but never the same object key.
	continues := slices.ContainsFunc(run, func(p bucket.Piece) bool {
		return p.Next == l.End && p.LastEpoch == l.LastEpoch && (own == nil ||
			slices.ContainsFunc(own.Pieces,
				func(mine bucket.Piece) bool { return mine.Key == p.Key }))
	})
	switch {
	case parted:
		return max(l.Start, min(run[0].Base, l.End)), continues || run[0].Base >= l.End
	case own == nil:
		return l.Start, continues
	}
	return l.Start, continues && run[0].Base <= l.Start
}
