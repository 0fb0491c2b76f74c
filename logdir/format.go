package logdir

import (
	"errors"
	"fmt"
	"io/fs"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Format writes meta.properties into the log directories that have none. It fails if one of the
// others belongs to another cluster. An empty clusterID means that of the others, or a random one.
func Format(fsys vfs.FS, paths []string, clusterID string, nodeID int32) error {
	failed, err := FormatEach(fsys, paths, clusterID, nodeID)
	for _, path := range paths {
		err = errors.Join(err, failed[path])
	}
	return err
}

// FormatEach is like Format, but returns storage errors per directory, so that the caller can
// continue with the other directories.
func FormatEach(
	fsys vfs.FS, paths []string, cluster string, nodeID int32,
) (failed map[string]error, err error) {
	failed = map[string]error{}
	var fresh []string
	for _, path := range paths {
		p, err := ReadProperties(fsys, path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			fresh = append(fresh, path)
		case err != nil && IsStorageError(err):
			failed[path] = err
		case err != nil:
			return nil, fmt.Errorf("%s: %w", path, err)
		case cluster != "" && cluster != p.ClusterID:
			return nil, fmt.Errorf("%s: cluster.id is %s, expected %s: %w",
				path, p.ClusterID, cluster, ErrProperties)
		default:
			cluster = p.ClusterID
		}
	}
	if cluster == "" {
		cluster = protocol.NewUUID().String()
	}
	for _, path := range fresh {
		p := Properties{ClusterID: cluster, NodeID: nodeID, DirectoryID: protocol.NewUUID()}
		if err := WriteProperties(fsys, path, p); err != nil {
			failed[path] = err
		}
	}
	return failed, nil
}
