package bucket

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"oncelog/internal/objstore"
	"oncelog/internal/objstore/s3"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// The extensions of keys.
const (
	ExtPiece    = ".log"
	ExtDocument = ".json.gz"
)

// Open returns the store at a URL. It makes no request.
func Open(u objstore.URL) (objstore.Store, error) {
	if u.Dir != "" {
		return objstore.Dir{FS: vfs.OS, Root: u.Dir}, nil
	}
	return s3.Open(u)
}

// WithHome returns s as one cluster reads it. If another cluster's directory is gone while its own
// is there, the bucket is mounted, and the objects that it was restored with are missing.
func WithHome(s objstore.Store, home func() Home) objstore.Store { return homeStore{s, home} }

type homeStore struct {
	objstore.Store
	home func() Home
}

func (s homeStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	r, size, err := s.Store.Get(ctx, key, offset, length)
	if errors.Is(err, objstore.ErrNoDir) && !s.home().Owns(key) {
		for _, err := range s.List(ctx, string(s.home())) {
			return nil, 0, cmp.Or(err, fmt.Errorf("%w: %s", objstore.ErrMissing, key))
		}
	}
	return r, size, err
}

// A Home is the directory of one cluster, with its slash.
type Home string

// HomeOf returns the directory of a cluster.
func HomeOf(clusterID string) Home {
	return Home(strings.ReplaceAll(url.PathEscape(clusterID), ".", "%2E") + "/")
}

// Points returns the directory of the points.
func (h Home) Points() string { return string(h) + "points/" }

// Tokens returns the directory of the tokens.
func (h Home) Tokens() string { return string(h) + "owner/" }

// Owns reports whether a key is below h.
func (h Home) Owns(key string) bool { return strings.HasPrefix(key, string(h)) }

// A LogID identifies a partition.
type LogID struct {
	Topic     protocol.UUID `json:"topic"`
	Partition int32         `json:"partition"`
}

// An Upload identifies the attempt that has written a piece or a manifest.
type Upload struct {
	LogID
	Index       int64 // of the metadata image at which it began
	LeaderEpoch int32
}

// NewKey returns an unused key for an object of an upload.
func (h Home) NewKey(u Upload, ext string) string {
	return fmt.Sprintf("%s%s/%d/%016x-%016x-%s%s",
		h, u.Topic, u.Partition, u.Index, u.LeaderEpoch, random(), ext)
}

// ParseKey reverses NewKey. It reports false for any other key.
func (h Home) ParseKey(key string) (u Upload, ok bool) {
	parts := strings.Split(strings.TrimPrefix(key, string(h)), "/")
	if !h.Owns(key) || len(parts) != 3 {
		return u, false
	}
	topic, badTopic := protocol.ParseUUID(parts[0])
	partition, badPartition := strconv.ParseInt(parts[1], 10, 32)
	index, rest, hasIndex := cutNumber(parts[2])
	epoch, _, hasEpoch := cutNumber(rest)
	return Upload{LogID{topic, int32(partition)}, index, int32(epoch)},
		badTopic == nil && badPartition == nil && hasIndex && hasEpoch
}

// NextToken returns an unused token that follows one, which may be "".
func NextToken(token string) string {
	return fmt.Sprintf("%016x-%s", TokenNumber(token)+1, random())
}

// TokenNumber returns the place of a token in its sequence, or 0 if it is none.
func TokenNumber(token string) int64 {
	n, _, _ := cutNumber(token)
	return n
}

func cutNumber(name string) (n int64, rest string, ok bool) {
	digits, rest, found := strings.Cut(name, "-")
	u, err := strconv.ParseUint(digits, 16, 63)
	if !found || err != nil || len(digits) != 16 {
		return 0, "", false
	}
	return int64(u), rest, true
}

func random() string { return strings.ToLower(rand.Text()[:13]) }
