package inspect

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

const maxMarkerBytes = 4096

// checkProperties reads meta.properties.
func (c *checker) checkProperties() {
	c.nodeID = -1
	p, err := logdir.ReadProperties(c.fsys, c.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.reportf(Warning, logdir.PropertiesFile, "missing: the directory's node ID is unknown")
	case err != nil:
		c.reportf(Error, logdir.PropertiesFile, "%v", err)
	default:
		c.nodeID = p.NodeID
		c.directoryID = p.DirectoryID
	}
}

// checkCleanShutdown sets c.clean from the clean-shutdown marker.
func (c *checker) checkCleanShutdown() {
	if c.o.Live {
		return
	}
	path := filepath.Join(c.dir, logdir.CleanShutdownFile)
	data, err := vfs.ReadFile(c.fsys, path, maxMarkerBytes)
	c.clean = err == nil
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.reportf(Note, logdir.CleanShutdownFile, "missing: the next start runs crash recovery")
	case err != nil:
		c.reportf(Error, logdir.CleanShutdownFile, "%v", err)
	case len(data) > 0 && !json.Valid(data):
		c.reportf(Note, logdir.CleanShutdownFile, "malformed: the broker epoch is unknown")
	}
}

// checkpointFiles lists the offset checkpoints of a log directory.
var checkpointFiles = []string{
	logdir.RecoveryPointFile, logdir.LogStartFile, logdir.HighWatermarkFile, logdir.CleanerFile,
}

func (c *checker) readCheckpoints() {
	c.checkpoints = map[string]map[string]int64{}
	for _, name := range checkpointFiles {
		offsets, err := logdir.ReadCheckpoint(c.fsys, filepath.Join(c.dir, name))
		if err != nil {
			c.reportf(Warning, name, "%v", err)
		}
		c.checkpoints[name] = offsets
	}
}

// defaultMetadataDir is the default metadata directory, relative to the log directory.
const defaultMetadataDir = "raft"

// isMetadata reports whether the named subdirectory is the metadata directory.
func (c *checker) isMetadata(name string) bool {
	if c.o.MetadataDir == "" {
		return name == defaultMetadataDir
	}
	return filepath.Clean(c.o.MetadataDir) == filepath.Join(c.dir, name)
}

// readMetadata verifies and loads the cluster metadata.
func (c *checker) readMetadata(entries []fs.DirEntry) {
	dir := c.o.MetadataDir
	name := c.o.MetadataDir
	if dir == "" {
		dir = filepath.Join(c.dir, defaultMetadataDir)
		name = defaultMetadataDir
		matches := func(e fs.DirEntry) bool { return e.Name() == defaultMetadataDir }
		if !slices.ContainsFunc(entries, matches) {
			c.reportf(Note, defaultMetadataDir,
				"no metadata here, partitions can't be compared with it")
			return
		}
	}
	if c.o.Live {
		return // the broker is writing it
	}
	im, warnings, err := cluster.Verify(dir)
	for _, w := range warnings {
		c.reportf(Warning, name, "%s", w)
	}
	if err != nil {
		c.reportf(Error, name, "%v", err)
		return
	}
	c.image = im
	if len(missingLockout(im.ACLs())) == 0 {
		c.reportf(Note, name, "the ACLs deny everything to all but super.users, as after a repair")
	}
	p, err := logdir.ReadProperties(c.fsys, c.dir)
	if err == nil && im.ClusterID != "" && im.ClusterID != p.ClusterID {
		c.reportf(Error, logdir.PropertiesFile,
			"cluster.id is %s, the metadata belongs to cluster %s", p.ClusterID, im.ClusterID)
	}
}

// assignedElsewhere reports whether the metadata assigns this node's replica to another log
// directory.
func (c *checker) assignedElsewhere(p *cluster.Partition) bool {
	dir := p.Directory(c.nodeID)
	return dir != [16]byte{} && c.directoryID != [16]byte{} && dir != c.directoryID
}

// checkMissing reports partitions that the metadata or a checkpoint lists but that have no
// directory.
func (c *checker) checkMissing(partitions []partitionDir) {
	present := map[string]bool{}
	for _, p := range partitions {
		present[p.name] = true
	}
	for _, file := range checkpointFiles {
		gone := 0
		for name := range c.checkpoints[file] {
			if !present[name] {
				gone++
			}
		}
		if gone > 0 {
			c.reportf(Note, file, "%d partitions in it are not in the directory", gone)
		}
	}
	if c.image == nil || c.nodeID < 0 {
		return
	}
	missing := map[string]int64{} // name -> highest checkpointed offset
	for t := range c.image.Topics() {
		for i := range t.Partitions {
			name := logdir.DirName(t.Name, int32(i))
			if !present[name] && slices.Contains(t.Partitions[i].Replicas, c.nodeID) &&
				!c.assignedElsewhere(&t.Partitions[i]) {
				missing[name] = max(c.checkpoints[logdir.HighWatermarkFile][name],
					c.checkpoints[logdir.RecoveryPointFile][name])
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		if end := missing[name]; end > 0 {
			// The checkpoints lag behind a move, and behind the deletion of an earlier topic with
			// the same name.
			c.reportf(c.unlessInterrupted(Error, c.deleted[name]), name,
				"missing: it had the offsets up to %d", end-1)
		}
		// Otherwise the partition is unused, and its directory need not exist yet.
	}
}
