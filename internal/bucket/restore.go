package bucket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// JournalFile is in the first log directory while a restore is unfinished.
const JournalFile = ".restore"

// skippedEpochs is added to the leader epochs. Clients that still run have seen later ones than the
// point has, and ignore metadata with a lower one.
const skippedEpochs = 100_000

// RestoreOptions configure Restore.
type RestoreOptions struct {
	Config      *config.Broker // of the new node, which must be a single one
	MetadataDir string
	Stores      cluster.StoresFunc // nil: on disk
	FS          vfs.FS
	Store       objstore.Store
	Point       PointID
	// KeepTiered leaves tiered records in Store, which must then be the node's own bucket.
	KeepTiered bool
	// TopicConfigs are set on every topic that is not internal.
	TopicConfigs map[string]string
	DryRun       bool
	Progress     func(done, total int64) // may be nil
}

// Restored summarizes a restore.
type Restored struct {
	Point      time.Time `json:"point"`
	Source     string    `json:"sourceClusterId"`
	Topics     int       `json:"topics"`
	Groups     int       `json:"groups"`
	Users      int       `json:"users"`
	ACLs       int       `json:"acls"`
	Aborted    int       `json:"abortedTransactions"`
	Downloaded int64     `json:"downloadedBytes"`
	Tiered     int64     `json:"tieredBytes"` // that stay in the bucket

	Omitted []string `json:"omittedTopics"`  // see Point
	Expired []string `json:"expiredTopics"`  // the point's age exceeds a tenth of retention.ms
	Local   []string `json:"untieredTopics"` // that were tiered, which the new node does not allow
}

// A journal identifies an unfinished restore.
type journal struct {
	Point      string
	KeepTiered bool
}

type restorer struct {
	RestoreOptions
	*download
	dirs     []string
	sessions map[string]*partition.ImportSession
	adoption cluster.Adoption
	configs  map[protocol.UUID]*config.Topic
	places   map[LogID]string // the log directory of each partition
	result   Restored
}

// Restore makes a single node of a point, in empty directories. After an error it can be repeated.
func Restore(ctx context.Context, o RestoreOptions) (Restored, error) {
	r := &restorer{RestoreOptions: o, dirs: o.Config.LogDirs()}
	begun, err := r.checkDirs()
	if err == nil {
		r.download, err = openPoint(ctx, o.Store, o.Point)
	}
	if err == nil {
		err = r.plan()
	}
	if err != nil || o.DryRun {
		return r.result, err
	}
	err = r.begin(begun)
	if err == nil {
		err = r.eachLog(ctx, r.restoreLog)
	}
	if err == nil {
		err = r.finish(ctx)
	}
	for _, s := range r.sessions {
		err = errors.Join(err, s.Release())
	}
	return r.result, err
}

func (r *restorer) journalName() string { return filepath.Join(r.dirs[0], JournalFile) }

// checkDirs returns the journal of an unfinished restore. Without one, the directories must be
// unused.
func (r *restorer) checkDirs() (*journal, error) {
	data, err := vfs.ReadFile(r.FS, r.journalName(), 1<<20)
	if err == nil {
		begun := new(journal)
		_ = json.Unmarshal(data, begun) // a damaged one matches no point
		return begun, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, dir := range append(slices.Clip(r.dirs), r.MetadataDir) {
		entries, err := r.FS.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if name := e.Name(); dir == r.MetadataDir || name == logdir.PropertiesFile ||
				e.IsDir() && name != "lost+found" && !strings.HasPrefix(name, ".") {
				return nil, fmt.Errorf("%s is in use, because it has %s: restore into empty "+
					"directories", dir, name)
			}
		}
	}
	return nil, nil
}

// plan chooses the settings of the topics and the directories of the partitions.
func (r *restorer) plan() error {
	access := r.image.Access()
	r.result = Restored{
		Point: r.Point.Time, Source: r.Point.Cluster, Topics: r.point.Topics,
		Groups: r.point.Groups, Users: len(access.Users), ACLs: len(access.ACLs),
		Aborted: r.point.Open, Omitted: append([]string{}, r.point.Omitted...),
		Expired: []string{}, Local: []string{},
	}
	// Running clients may hold ids from after the point, or from another restore of it.
	r.adoption.NextProducerID = max(time.Now().UnixMicro(), r.image.NextProducerID()+1<<36)
	r.configs = map[protocol.UUID]*config.Topic{}
	r.places = map[LogID]string{}
	broker := r.image.BrokerConfig(r.Config, r.Config.NodeID())
	tiering := r.Config.Bool("remote.log.storage.system.enable")
	for t := range r.image.Topics() {
		configs := map[string]string{}
		maps.Copy(configs, r.image.Config(kmsg.ConfigResourceTypeTopic, t.Name))
		if !t.Internal {
			maps.Copy(configs, r.TopicConfigs)
		}
		if r.image.Tiered(t.Name) && !tiering {
			delete(configs, "remote.storage.enable")
			r.result.Local = append(r.result.Local, t.Name)
		}
		if err := broker.CheckTopicChange(nil, configs); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		cfg := broker.Topic(configs)
		if age := time.Since(r.Point.Time).Milliseconds(); !t.Internal && cfg.CleanupDelete &&
			cfg.RetentionMs >= 0 && cfg.RetentionMs/10 < age {
			r.result.Expired = append(r.result.Expired, t.Name)
		}
		adopted := cluster.AdoptedTopic{Name: t.Name, ID: t.ID, Configs: configs}
		for _, p := range t.Partitions {
			adopted.Partitions = append(adopted.Partitions,
				cluster.AdoptedPartition{LeaderEpoch: p.LeaderEpoch + skippedEpochs})
		}
		r.configs[t.ID] = cfg
		r.adoption.Topics = append(r.adoption.Topics, adopted)
	}
	used := make([]int64, len(r.dirs))
	for i := range r.point.Logs {
		l := &r.point.Logs[i]
		emptiest := slices.Index(used, slices.Min(used))
		bytes := l.Bytes
		if r.localStart(l) > l.Start {
			bytes -= l.TieredBytes
			r.result.Tiered += l.TieredBytes
		}
		r.places[l.LogID] = r.dirs[emptiest]
		used[emptiest] = used[emptiest] + bytes + 1
		r.result.Downloaded += bytes
	}
	r.total = r.result.Downloaded
	r.progress = r.Progress
	return nil
}

// localStart returns the first offset that is downloaded.
func (r *restorer) localStart(l *Log) int64 {
	if r.KeepTiered && r.configs[l.Topic].Tiered {
		return max(l.Start, l.TieredEnd)
	}
	return l.Start
}

// begin writes the journal and locks the directories. It removes what an earlier attempt has left,
// except for the finished partitions of the same restore.
func (r *restorer) begin(begun *journal) (err error) {
	own := journal{fmt.Sprint(r.Point.Key(), r.dirs, r.TopicConfigs, r.result.Local), r.KeepTiered}
	data, _ := json.Marshal(own)
	if begun == nil {
		if err := vfs.MakeDir(r.FS, r.dirs[0]); err != nil {
			return err
		}
		if err := vfs.WriteFileAtomic(r.FS, r.journalName(), data); err != nil {
			return err
		}
	}
	r.sessions, err = partition.OpenForImport(r.FS, r.dirs, "", int32(r.Config.Int("node.id")))
	if err != nil || begun == nil {
		return err
	}
	for _, dir := range r.dirs {
		entries, err := r.FS.ReadDir(dir)
		for _, e := range entries {
			_, _, _, isLog := logdir.ParseDirName(e.Name())
			if err == nil && e.IsDir() &&
				(strings.HasPrefix(e.Name(), stagingPrefix) || isLog && *begun != own) {
				err = r.FS.RemoveAll(filepath.Join(dir, e.Name()))
			}
		}
		err = errors.Join(err, r.FS.SyncDir(dir))
		if err != nil {
			return err
		}
	}
	if err := r.FS.RemoveAll(r.MetadataDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(r.FS, r.journalName(), data)
}

// finish writes the checkpoints and the metadata, and removes the journal.
func (r *restorer) finish(ctx context.Context) error {
	var tiers []cluster.RemoteLog
	entries := map[string][]partition.ImportedPartition{}
	for i := range r.point.Logs {
		l := &r.point.Logs[i]
		p := partition.ImportedPartition{
			Topic: r.image.TopicByID(l.Topic).Name, Index: l.Partition, LogStart: r.localStart(l),
			HighWatermark: l.End, Cleaned: -1,
		}
		if l.Compacted {
			p.Cleaned = p.LogStart
		}
		entries[r.places[l.LogID]] = append(entries[r.places[l.LogID]], p)
		if p.LogStart > l.Start {
			tiers = append(tiers, cluster.RemoteLog{
				TopicID: l.Topic, Partition: l.Partition, Manifest: l.Manifest,
				Start: l.Start, End: l.TieredEnd, LastEpoch: l.LastEpoch,
			})
		}
	}
	for dir, s := range r.sessions {
		err := errors.Join(s.WriteCheckpoints(entries[dir], false), r.FS.SyncDir(dir))
		if err != nil {
			return err
		}
		r.adoption.ClusterID = s.ClusterID()
	}
	for _, t := range r.adoption.Topics {
		for i := range t.Partitions {
			dir, placed := r.places[LogID{t.ID, int32(i)}]
			if !placed {
				dir = r.dirs[0]
			}
			t.Partitions[i].Directory = r.sessions[dir].DirectoryID()
		}
	}
	err := cluster.Restore(ctx, cluster.Options{
		NodeID: int32(r.Config.Int("node.id")), Dir: r.MetadataDir, Stores: r.Stores,
		Config: r.Config, Logger: slog.New(slog.DiscardHandler),
	}, r.image, r.adoption, tiers)
	if err == nil {
		err = r.FS.Remove(r.journalName())
	}
	return errors.Join(err, r.FS.SyncDir(r.dirs[0]))
}
