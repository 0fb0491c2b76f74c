package logdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// ErrMetadata is returned for a partition.metadata file that cannot be parsed.
var ErrMetadata = errors.New("malformed partition.metadata")

// maxMetadataBytes limits the size of partition.metadata, meta.properties and the clean-shutdown
// marker when they are read.
const maxMetadataBytes = 4096

func parseMetadata(data []byte) (topicID protocol.UUID, err error) {
	var version, id bool
	for line := range strings.Lines(string(data)) {
		name, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ":")
		value = strings.TrimSpace(value)
		switch name {
		case "version":
			version = value != "" && strings.Trim(value, "0123456789") == ""
		case "topic_id":
			topicID, err = protocol.ParseUUID(value)
			id = err == nil && !topicID.IsZero()
		}
	}
	if !version || !id {
		return topicID, fmt.Errorf("%.60q: %w", data, ErrMetadata)
	}
	return topicID, nil
}

// ReadTopicID reads partition.metadata in a partition directory.
func ReadTopicID(fsys vfs.FS, dir string) (protocol.UUID, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, MetadataFile), maxMetadataBytes)
	if err != nil {
		return protocol.UUID{}, err
	}
	return parseMetadata(data)
}

// WriteTopicID creates partition.metadata in a partition directory. The write is atomic if the
// process crashes, but not durable until SyncTopicID.
func WriteTopicID(fsys vfs.FS, dir string, topicID protocol.UUID) error {
	name := filepath.Join(dir, MetadataFile)
	f, err := fsys.OpenFile(name+tmpSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(formatMetadata(topicID), 0)
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	return fsys.Rename(name+tmpSuffix, name)
}

// SyncTopicID rewrites partition.metadata and syncs it; the caller syncs the directory. A sync
// alone is not enough: the file was closed, so a writeback error may have been lost.
func SyncTopicID(fsys vfs.FS, dir string, topicID protocol.UUID) error {
	f, err := fsys.OpenFile(filepath.Join(dir, MetadataFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	data := formatMetadata(topicID)
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Truncate(int64(len(data)))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// RestoreTopicID durably replaces a missing or unreadable partition.metadata. It keeps the
// unreadable file under another name.
func RestoreTopicID(fsys vfs.FS, dir string, topicID protocol.UUID) error {
	name := filepath.Join(dir, MetadataFile)
	if err := fsys.Rename(name, name+badSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(fsys, name, formatMetadata(topicID))
}

func formatMetadata(topicID protocol.UUID) []byte {
	return []byte("version: 0\ntopic_id: " + topicID.String())
}
