package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
)

// metadataDirName is the name of the directory that holds the metadata.
const metadataDirName = "raft"

// importJournal exists in the first log directory while an import is in progress.
const importJournal = ".import"

// MetadataDir returns the directory of the node's metadata. It is in metadata.log.dir, or by
// default in the first log directory.
func MetadataDir(cfg *config.Broker) string {
	return filepath.Join(cfg.MetadataHome(), metadataDirName)
}

// dataDirs inspects a node's directories before they are opened.
type dataDirs struct {
	cfg *config.Broker
	fs  vfs.FS
	// customStores is set if Options.RaftStores keeps the metadata, which may not be on disk.
	customStores bool
}

// check rejects partitions without metadata, which a start would mark as strays. Either
// Kafka wrote them or the metadata was lost.
func (d dataDirs) check(context.Context) error {
	first := d.cfg.LogDirs()[0]
	_, err := d.fs.Stat(filepath.Join(first, importJournal))
	if err == nil {
		return fmt.Errorf("an import into %s was interrupted: run \"oncelog import\" to finish it",
			first)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := d.fs.Stat(filepath.Join(first, bucket.JournalFile)); err == nil {
		return fmt.Errorf(`a restore into %s was interrupted: repeat "oncelog restore"`,
			first)
	}
	if d.customStores {
		return nil
	}
	if found, err := cluster.HasMetadata(MetadataDir(d.cfg)); err != nil || found {
		return err
	}
	var orphaned error
	for _, dir := range d.cfg.LogDirs() {
		entries, _ := d.fs.ReadDir(dir) // opening the directory reports the error
		for _, e := range entries {
			if e.Name() == logdir.KafkaMetadataDir {
				return fmt.Errorf("%s holds the metadata of Apache Kafka and none of Oncelog: "+
					"take its topics over with \"oncelog import %s\"", dir, prose.Word(dir))
			}
		}
		if orphaned == nil && refusal.Topics(d.fs, []string{dir}) != nil {
			orphaned = fmt.Errorf("%s holds partitions, but %s is missing or empty: check "+
				"log.dirs and metadata.log.dir; if the file is lost%s",
				dir, filepath.Join(MetadataDir(d.cfg), "metadata.db"), lostMetadataAdvice(d.cfg))
		}
	}
	return orphaned
}

func lostMetadataAdvice(cfg *config.Broker) string {
	if cfg.Clustered() {
		return fmt.Sprintf(" and other nodes have its replicas, empty the directories and run "+
			"\"oncelog cluster replace %d\"", cfg.NodeID())
	}
	return ", " + cluster.RepairAdvice
}

// storedClusterID returns the cluster ID of the directories, or "" if none is formatted. It
// fails if they belong to another node.
func storedClusterID(fsys vfs.FS, cfg *config.Broker) (string, error) {
	nodeID := int32(cfg.Int("node.id")) // 0 if it is not set, unlike cfg.NodeID
	for _, dir := range FormattedDirs(cfg) {
		p, err := logdir.ReadProperties(fsys, dir)
		if err == nil && p.NodeID != nodeID {
			return "", fmt.Errorf("%s belongs to node %d, but node.id is %d", dir, p.NodeID, nodeID)
		}
		if err == nil { // opening the directory reports an error
			return p.ClusterID, nil
		}
	}
	return "", nil
}

// lostClusterID reads the cluster ID from the metadata if a log directory lacks meta.properties,
// so that the file can be created. Otherwise it may return "".
func (d dataDirs) lostClusterID(log *slog.Logger) (string, error) {
	if d.customStores {
		return "", nil
	}
	has, err := cluster.HasMetadata(MetadataDir(d.cfg))
	if err != nil || !has {
		return "", err
	}
	lost := false
	for _, dir := range d.cfg.LogDirs() {
		entries, err := d.fs.ReadDir(dir)
		if err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			return e.Name() == logdir.PropertiesFile
		}) {
			continue // opening the directory reports the error
		}
		lost = true
		if len(entries) > 0 {
			log.Warn("meta.properties is missing, recreating it from the metadata",
				slog.String("dir", dir))
		}
	}
	if !lost {
		return "", nil
	}
	image, err := cluster.ReadImage(MetadataDir(d.cfg))
	if err != nil {
		return "", err
	}
	return image.ClusterID, nil
}

// raftDirName returns the entry of the first log directory that contains the metadata, or "" if the
// metadata is elsewhere.
func raftDirName(cfg *config.Broker) string {
	below, err := filepath.Rel(cfg.LogDirs()[0], MetadataDir(cfg))
	if err != nil || !filepath.IsLocal(below) {
		return ""
	}
	name, _, _ := strings.Cut(below, string(filepath.Separator))
	return name
}

// newClusterID returns the cluster.id setting, or "" if a directory is already formatted.
func (d dataDirs) newClusterID() string {
	id := d.cfg.String("cluster.id")
	if id != "" && formattedDir(d.fs, d.cfg) == "" {
		return id
	}
	return ""
}

// Provision adds users and ACLs to the metadata of a stopped broker, all or nothing. It formats new
// log directories as the first start would. A clustered node takes them only before its first
// start; see [cluster.Seed].
func Provision(ctx context.Context, cfg *config.Broker, access cluster.Access) error {
	data := dataDirs{cfg: cfg, fs: vfs.OS}
	if err := data.check(ctx); err != nil {
		return err
	}
	o := cluster.Options{
		NodeID: int32(cfg.Int("node.id")), ClusterID: data.newClusterID(), Dir: MetadataDir(cfg),
		Config: cfg, Logger: slog.New(slog.DiscardHandler),
	}
	if has, _ := cluster.HasMetadata(o.Dir); has && formattedDir(vfs.OS, cfg) == "" {
		return fmt.Errorf("%s is missing: start the broker once", logdir.PropertiesFile)
	}
	if cfg.Clustered() {
		return cluster.Seed(o, access)
	}
	dirs, err := partition.OpenForImport(vfs.OS, cfg.LogDirs(), o.ClusterID, o.NodeID)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		defer dir.Release()
		o.ClusterID = dir.ClusterID()
	}
	c, err := cluster.Open(o)
	if err != nil {
		return err
	}
	err = c.Adopt(ctx, cluster.Adoption{ClusterID: o.ClusterID, Access: access})
	return errors.Join(err, c.Close())
}
