package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/security/login"
	"oncelog/server/internal/adminapi"
)

// Check returns the error with which a start would refuse cfg together with its data directories.
// It changes nothing, and the broker may be running: it opens an outline of the log directories
// and a copy of the metadata, with the code that a start uses. What it cannot read is a warning.
func Check(ctx context.Context, cfg *config.Broker, log *slog.Logger) error {
	effective, err := rehearse(ctx, cfg)
	if errors.Is(err, fs.ErrPermission) || errors.As(err, new(copyError)) {
		log.Warn("the data directory is not checked", "error", err)
	} else if err != nil {
		return err
	}
	return login.Check(cmp.Or(effective, cfg), log)
}

type copyError struct{ error }

// rehearse returns cfg with the dynamic settings.
func rehearse(ctx context.Context, cfg *config.Broker) (*config.Broker, error) {
	nodeID := int32(cfg.Int("node.id"))
	if err := refusal.Check(vfs.OS, cfg.MetadataHome()); err != nil {
		return nil, err
	}
	if err := (dataDirs{cfg: cfg, fs: vfs.OS}).check(ctx); err != nil {
		return nil, err
	}
	clusterID, err := storedClusterID(vfs.OS, cfg)
	if err != nil {
		return nil, err
	}
	outline, err := outlineOf(cfg.LogDirs())
	if err != nil {
		return nil, err
	}
	dirs, err := partition.OpenLogDirs(partition.Options{
		FS: outline, NodeID: nodeID, ClusterID: clusterID, RaftDir: raftDirName(cfg), Config: cfg,
	}, cfg.LogDirs(), time.Now())
	if err != nil {
		return nil, err
	}
	dirs.Close()
	has, err := cluster.HasMetadata(MetadataDir(cfg))
	if err != nil || !has && len(cfg.InitialTopics()) == 0 {
		return cfg, err
	}
	scratch, err := os.MkdirTemp("", "oncelog-check")
	defer os.RemoveAll(scratch)
	if err == nil && has {
		err = copyTree(scratch, MetadataDir(cfg))
	}
	if err != nil {
		return nil, copyError{err}
	}
	c, err := cluster.Open(cluster.Options{
		NodeID: nodeID, ClusterID: clusterID, Dir: scratch, Config: cfg,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		Membership: quorum.Membership{Grown: cfg.QuorumState().Member},
		// The copy must not contact other nodes as if it were this voter.
		Dial: func(context.Context, int32) (net.Conn, error) { return nil, net.ErrClosed },
	})
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), scratch, MetadataDir(cfg)))
	}
	defer c.Close()
	return c.Image().BrokerConfig(cfg, nodeID), rehearseTopics(ctx, c, cfg, dirs.ClusterID())
}

// copyTree follows links, unlike os.CopyFS, so that nothing in the copy leads to the original.
func copyTree(to, from string) error {
	entries, err := os.ReadDir(from)
	for i := 0; i < len(entries) && err == nil; i++ {
		name := entries[i].Name()
		target := filepath.Join(to, name)
		source := filepath.Join(from, name)
		var data []byte
		if info, _ := os.Stat(source); info != nil && info.IsDir() {
			err = cmp.Or(os.Mkdir(target, 0o700), copyTree(target, source))
		} else {
			data, err = os.ReadFile(source)
			if err == nil {
				err = os.WriteFile(target, data, 0o600)
			}
		}
	}
	return err
}

// rehearseTopics creates the topics of create.topics in the copy. A clustered node's copy has no
// quorum, so only their names are checked.
func rehearseTopics(
	ctx context.Context, c *cluster.Controller, cfg *config.Broker, clusterID string,
) error {
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 10_000}
	for _, t := range cfg.InitialTopics() {
		if err := protocol.CheckTopicName(t.Name); err != nil {
			return fmt.Errorf("create.topics: %w", err)
		}
		if c.Image().Topic(t.Name) == nil && !cfg.Clustered() {
			req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
				Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.Replicas,
			})
		}
	}
	if req.Topics == nil {
		return nil
	}
	if _, err := c.Register(ctx, cluster.Registration{
		BrokerID: int32(cfg.Int("node.id")), ClusterID: cmp.Or(c.Image().ClusterID, clusterID),
		Incarnation: protocol.NewUUID(), LogDirs: [][16]byte{protocol.NewUUID()},
	}); err != nil {
		return err
	}
	for _, t := range c.CreateTopics(ctx, req).Topics {
		if t.ErrorCode != 0 {
			return fmt.Errorf("create.topics: topic %s: %s", t.Topic, adminapi.CreationError(t))
		}
	}
	return nil
}

// outlineOf returns log directories in memory that have the identity and the foreign directories of
// the real ones, and no partitions.
func outlineOf(dirs []string) (vfs.FS, error) {
	mem := vfs.NewMem()
	usable := false
	var failed error
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = cmp.Or(failed, err) // a broker starts if it has another directory
			continue
		}
		usable = true
		mem.MkdirAll(dir, 0o755)
		for _, e := range entries {
			name := filepath.Join(dir, e.Name())
			if _, _, _, ok := logdir.ParseDirName(e.Name()); e.IsDir() && !ok {
				mem.MkdirAll(name, 0o755)
			} else if e.Name() == logdir.PropertiesFile {
				data, err := vfs.ReadFile(vfs.OS, name, 1<<20)
				err = cmp.Or(err, vfs.WriteFileAtomic(mem, name, data))
				if err != nil {
					return nil, err
				}
			}
		}
	}
	if !usable {
		return nil, failed
	}
	return mem, nil
}
