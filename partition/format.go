package partition

import (
	"errors"

	"oncelog/internal/vfs"
)

// Format writes meta.properties into the log directories that have none. It fails if one of the
// others belongs to another cluster. An empty clusterID means that of the others, or a random one.
func Format(fsys vfs.FS, paths []string, clusterID string, nodeID int32) error {
	failed, err := agree(fsys, paths, clusterID, nodeID)
	for _, path := range paths {
		err = errors.Join(err, failed[path])
	}
	return err
}
