package bucket

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"oncelog/protocol"
)

// The extensions of keys.
const (
	ExtPiece    = ".log"
	ExtDocument = ".json.gz"
)

// A History is the directory in which one cluster writes, with its slash.
type History string

const randomLen = 13

// NewHistory returns an unused history for a cluster.
func NewHistory(clusterID string) History {
	return History(escape(clusterID) + "~" + random() + "/")
}

// LegacyHistory returns the directory that v0.5.0 used for a cluster.
func LegacyHistory(clusterID string) History { return History(escape(clusterID) + "/") }

func escape(name string) string { return strings.ReplaceAll(url.PathEscape(name), ".", "%2E") }

// HistoryOf returns the history that holds a key.
func HistoryOf(key string) History {
	name, _, _ := strings.Cut(key, "/")
	return History(name + "/")
}

// Name returns the name by which commands know h.
func (h History) Name() string { return strings.TrimSuffix(string(h), "/") }

// ClusterID returns the id of the cluster that has begun h.
func (h History) ClusterID() string {
	name := h.Name()
	if at := len(name) - randomLen - 1; at > 0 && name[at] == '~' {
		name = name[:at]
	}
	id, _ := url.PathUnescape(name) // another program's directory has no id
	return id
}

// IsLegacy reports whether v0.5.0 has begun h.
func (h History) IsLegacy() bool { return h == LegacyHistory(h.ClusterID()) }

// Owns reports whether a key is below h.
func (h History) Owns(key string) bool { return h != "" && strings.HasPrefix(key, string(h)) }

// A LogID identifies a partition.
type LogID struct {
	Topic     protocol.UUID `json:"topic"`
	Partition int32         `json:"partition"`
}

// Compare orders partitions by their topic and index.
func (id LogID) Compare(other LogID) int {
	return cmp.Or(bytes.Compare(id.Topic[:], other.Topic[:]),
		cmp.Compare(id.Partition, other.Partition))
}

// An Upload identifies the attempt that has written a tiered piece or a manifest.
type Upload struct {
	LogID
	Index       int64 // of the metadata image at which it began
	LeaderEpoch int32
}

// NewKey returns an unused key for an object of an upload.
func (h History) NewKey(u Upload, ext string) string {
	return fmt.Sprintf("%s%016x-%016x-%s%s", h.tierDir(u.LogID), u.Index, u.LeaderEpoch, random(),
		ext)
}

func (h History) tierDir(id LogID) string {
	return fmt.Sprintf("%s%s/%d/", h, id.Topic, id.Partition)
}

// ParseKey reverses NewKey. It reports false for any other key.
func (h History) ParseKey(key string) (u Upload, ok bool) {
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

// NewPackKey returns an unused key for a node's pack of a size. Only a backup that follows a
// catalog of that generation may refer to it for the first time.
func (h History) NewPackKey(node int32, generation, bytes int64, suffix string) string {
	return fmt.Sprintf("%spacks/%d/%016x-%016x-%s%s%s",
		h, node, generation, bytes, random(), ExtPiece, suffix)
}

// ParsePackKey reverses NewPackKey. It reports false for any other key.
func ParsePackKey(key string) (generation, bytes int64, ok bool) {
	parts := strings.Split(key, "/")
	if len(parts) != 4 || parts[1] != "packs" {
		return 0, 0, false
	}
	generation, rest, hasGeneration := cutNumber(parts[3])
	bytes, _, hasBytes := cutNumber(rest)
	return generation, bytes, hasGeneration && hasBytes
}

func cutNumber(name string) (n int64, rest string, ok bool) {
	digits, rest, found := strings.Cut(name, "-")
	u, err := strconv.ParseUint(digits, 16, 63)
	if !found || err != nil || len(digits) != 16 {
		return 0, "", false
	}
	return int64(u), rest, true
}

func random() string { return strings.ToLower(rand.Text()[:randomLen]) }
