package server

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// Resolve returns cfg as a clustered configuration if the node is new and must form or join a
// cluster. A directory that has run alone goes on alone, until another node joins it.
func Resolve(cfg *config.Broker) *config.Broker { return resolve(vfs.OS, cfg) }

func resolve(fsys vfs.FS, cfg *config.Broker) *config.Broker {
	if stored := readQuorumState(fsys, cfg); stored != cfg.QuorumState() && stored != noState &&
		!cfg.QuorumState().Member {
		cfg = cfg.WithQuorumState(stored)
	}
	if cfg.Clustered() || !cfg.SeeksCluster() {
		return cfg
	}
	// A member stores its state before its first partition.
	home, _ := fsys.ReadDir(cfg.MetadataHome())
	isPartition := func(e fs.DirEntry) bool {
		return logdir.IsPartitionDir(fsys, cfg.MetadataHome(), e)
	}
	if used, err := cluster.HasMetadata(MetadataDir(cfg)); used || err != nil ||
		slices.ContainsFunc(home, isPartition) {
		return cfg
	}
	return asMember(cfg)
}

var noState config.QuorumState

func asMember(cfg *config.Broker) *config.Broker {
	return cfg.WithQuorumState(config.QuorumState{Member: true, Initial: cfg.QuorumState().Initial})
}

func readQuorumState(fsys vfs.FS, cfg *config.Broker) config.QuorumState {
	data, _ := vfs.ReadFile(fsys, cfg.QuorumFile(), 1<<20)
	return config.ParseQuorumState(data)
}

// storeQuorumState makes the state of cfg durable.
func storeQuorumState(fsys vfs.FS, cfg *config.Broker) error {
	if readQuorumState(fsys, cfg) == cfg.QuorumState() {
		return nil
	}
	if err := vfs.MakeDir(fsys, cfg.MetadataHome()); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, cfg.QuorumFile(), cfg.QuorumState().Encode())
}

// initialControllers returns the list with which the node was formatted, or nil.
func initialControllers(cfg *config.Broker) []config.InitialController {
	all, _ := config.ParseInitialControllers(cfg.QuorumState().Initial)
	return all
}

// FormattedDirs returns the directories that have a meta.properties on a formatted node. That of
// the metadata names the node as a voter.
func FormattedDirs(cfg *config.Broker) []string {
	dirs := cfg.LogDirs()
	home := cfg.MetadataHome()
	switch {
	case cfg.ControllerOnly():
		return []string{home}
	case slices.Contains(dirs, home):
		return dirs
	}
	return slices.Concat(dirs, []string{home})
}

// Format formats the directories of cfg with its cluster.id and quorum state, as the first start
// would. If one of them is already formatted, Format changes nothing and returns that directory.
func Format(cfg *config.Broker) (formatted string, err error) {
	if dir := formattedDir(vfs.OS, cfg); dir != "" {
		_, err := logdir.ReadProperties(vfs.OS, dir)
		return dir, err
	}
	own := logdir.Properties{ClusterID: cfg.String("cluster.id"), NodeID: int32(cfg.Int("node.id"))}
	taken := []protocol.UUID{{}}
	for _, c := range initialControllers(cfg) {
		id, err := protocol.ParseUUID(c.DirectoryID)
		if err == nil && slices.Contains(taken, id) {
			err = errors.New(`each needs its own, from "oncelog kafka-storage random-uuid"`)
		}
		taken = append(taken, id)
		if err != nil {
			return "", fmt.Errorf("directory id of controller %d: %w", c.ID, err)
		}
		if c.ID == own.NodeID {
			own.DirectoryID = id
		}
	}
	// The state comes first, because a second attempt would skip a formatted directory. Whether
	// the node is a member is for its first start to decide, since the settings may still change.
	if state := cfg.QuorumState(); state.Initial != "" {
		state.Member = readQuorumState(vfs.OS, cfg).Member
		err = storeQuorumState(vfs.OS, cfg.WithQuorumState(state))
	}
	if err == nil && !own.DirectoryID.IsZero() {
		err = logdir.WriteProperties(vfs.OS, cfg.MetadataHome(), own)
	}
	if err != nil {
		return "", err
	}
	return "", logdir.Format(vfs.OS, FormattedDirs(cfg), own.ClusterID, own.NodeID)
}

// formattedDir returns a directory that has or may have a meta.properties, or "". Only a node
// without a broker needs one beside its metadata.
func formattedDir(fsys vfs.FS, cfg *config.Broker) string {
	dirs := cfg.LogDirs()
	if cfg.ControllerOnly() {
		dirs = FormattedDirs(cfg)
	}
	for _, dir := range dirs {
		if _, err := logdir.ReadProperties(fsys, dir); !errors.Is(err, fs.ErrNotExist) {
			return dir
		}
	}
	return ""
}
