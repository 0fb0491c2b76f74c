package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"oncelog/internal/objstore"
)

const keyTime = "20060102T150405.000Z"

// A Point is a state of a cluster in which each transaction is whole or has no commit marker.
type Point struct {
	Time   time.Time `json:"time"`
	Index  int64     `json:"index"` // of the image
	Topics int       `json:"topics"`
	Groups int       `json:"groups"`
	Open   int       `json:"openTransactions"`
	// Omitted has the topics that were deleted before they were copied.
	Omitted  []string `json:"omitted,omitempty"`
	Metadata []byte   `json:"metadata"` // see cluster.Image.EncodeBackup
	Logs     []Log    `json:"logs"`     // all partitions but those of the transaction log
}

// A Log is one partition in a Point. It has the offsets in [Start, End).
type Log struct {
	LogID
	Start     int64  `json:"start,omitempty"`
	End       int64  `json:"end,omitempty"`
	Bytes     int64  `json:"bytes,omitempty"`
	Compacted bool   `json:"compacted,omitempty"`
	Manifest  string `json:"manifest,omitempty"`
	Passed    int64  `json:"passed,omitempty"` // see cluster.RemoteLog

	// The tier holds [Start, TieredEnd).
	TieredEnd   int64 `json:"tieredEnd,omitempty"`
	TieredBytes int64 `json:"tieredBytes,omitempty"`
	LastEpoch   int32 `json:"lastEpoch,omitempty"`
}

// Bytes returns the size of the point's records, and the part of it that is tiered.
func (p *Point) Bytes() (all, tiered int64) {
	for _, l := range p.Logs {
		all += l.Bytes
		tiered += l.TieredBytes
	}
	return all, tiered
}

// A PointID is what the key of a point says. Numbers rise within a cluster.
type PointID struct {
	Cluster string
	Number  int64
	Time    time.Time
}

// Key returns the key of the point.
func (id PointID) Key() string {
	return fmt.Sprintf("%s%016x-%s%s",
		HomeOf(id.Cluster).Points(), id.Number, id.Time.UTC().Format(keyTime), ExtDocument)
}

// ParsePoint reverses PointID.Key. It reports false for any other key.
func ParsePoint(cluster, key string) (PointID, bool) {
	n, rest, _ := cutNumber(strings.TrimPrefix(key, HomeOf(cluster).Points()))
	t, err := time.Parse(keyTime, strings.TrimSuffix(rest, ExtDocument))
	id := PointID{cluster, n, t}
	return id, err == nil && id.Key() == key
}

// Read downloads the point.
func (id PointID) Read(ctx context.Context, s objstore.Store) (*Point, error) {
	p := new(Point)
	return p, readDocument(ctx, s, id.Key(), p)
}

// ListPoints returns the points of a cluster, or of all if it is "", oldest first.
func ListPoints(ctx context.Context, s objstore.Store, cluster string) (all []PointID, err error) {
	clusters := []string{strings.TrimSuffix(string(HomeOf(cluster)), "/")}
	if cluster == "" {
		clusters, err = s.Dirs(ctx)
		if err != nil {
			return nil, err
		}
	}
	for _, dir := range clusters {
		cluster, _ := url.PathUnescape(dir)
		if HomeOf(cluster) != Home(dir+"/") {
			continue // it belongs to another program
		}
		for key, err := range s.List(ctx, HomeOf(cluster).Points()) {
			if err != nil {
				return nil, err
			}
			if id, ok := ParsePoint(cluster, key); ok {
				all = append(all, id)
			}
		}
	}
	slices.SortFunc(all, func(a, b PointID) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Number, b.Number))
	})
	return all, nil
}

// ErrNoPoint means that a bucket has no point.
var ErrNoPoint = errors.New(`the bucket has no backup point: check its URL, or run "backup now"`)

// FindPoint returns the latest point that is not after at, which may be zero. cluster may be "" if
// only one has points.
func FindPoint(
	ctx context.Context, s objstore.Store, cluster string, at time.Time,
) (PointID, error) {
	all, err := ListPoints(ctx, s, cluster)
	if (err == nil || errors.Is(err, objstore.ErrNoDir)) && len(all) == 0 && cluster != "" {
		return PointID{}, fmt.Errorf(`cluster %q has no point: "backup list" shows all`, cluster)
	}
	if err != nil || len(all) == 0 {
		return PointID{}, cmp.Or(err, ErrNoPoint)
	}
	var latest []string
	for i, id := range all {
		if i+1 == len(all) || all[i+1].Cluster != id.Cluster {
			latest = append(latest, fmt.Sprintf("%s (until %s)", id.Cluster, FormatTime(id.Time)))
		}
	}
	if len(latest) > 1 {
		return PointID{}, fmt.Errorf("the bucket has points of several clusters: choose %s with "+
			"--cluster", strings.Join(latest, " or "))
	}
	for _, id := range slices.Backward(all) {
		if at.IsZero() || !id.Time.After(at) {
			return id, nil
		}
	}
	return PointID{}, fmt.Errorf("there is no point by %s: the first is %s",
		FormatTime(at), FormatTime(all[0].Time))
}

// FormatTime returns a time that selects exactly the point that has it.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
