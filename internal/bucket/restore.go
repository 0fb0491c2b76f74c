package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// RestoreOptions configure Restore.
type RestoreOptions struct {
	Config      *config.Broker // of the new node, which must be a single one
	MetadataDir string
	Stores      cluster.StoresFunc // nil: on disk
	FS          vfs.FS
	Store       objstore.Store
	Backup      Backup
	// Tiers restores only the tiers of the catalog Backup.Key, whether or not it has a backup.
	Tiers bool
	// KeepTiered leaves tiered records in Store, which must then be the node's own bucket.
	KeepTiered bool
	KeyID      string // with which that node encrypts, or ""
	// Partial goes on without the records that cannot be read.
	Partial bool
	// SkipOffsets is the gap after the records of each partition that is not internal.
	SkipOffsets int32
	// TopicConfigs are set on every topic that is not internal.
	TopicConfigs map[string]string
	// Shared replaces the settings that the old cluster had for all nodes. Config has them too.
	Shared map[string]string
	DryRun bool
	// Secure, if not nil, gets the backup's metadata before any change. Its result, if not nil, is
	// called before the restore is complete, so the node cannot start open.
	Secure func(metadata []byte) (apply func() error, err error)
	Watcher
}

// Restored summarizes a restore.
type Restored struct {
	Point      time.Time `json:"point"`
	Source     string    `json:"sourceClusterId"`
	History    string    `json:"sourceHistory"`
	Topics     int       `json:"topics"`
	Groups     int       `json:"groups"`
	Users      int       `json:"users"`
	ACLs       int       `json:"acls"`
	Aborted    int       `json:"abortedTransactions"`
	Downloaded int64     `json:"downloadedBytes"`
	Tiered     int64     `json:"tieredBytes"` // the bytes that stay in the bucket
	// Sharing is the new node's history, if records stay tiered.
	Sharing string `json:"history,omitempty"`

	// The caller sets these, from the result of RestoreOptions.Secure.
	Secured       bool     `json:"secured"`
	KeptAuthority bool     `json:"keptAuthority"`
	KeptAdmin     bool     `json:"keptAdminPassword"`
	Revived       []string `json:"revivedUsers,omitempty"` // whose passwords had ended
	RevivedTokens []string `json:"revivedTokens,omitempty"`
	// OtherAdmin means that admin has last had another password than a pod is going to set.
	OtherAdmin bool `json:"otherAdminPassword,omitempty"`
	// RevivedRights has the principals whose rights have been revoked or denied since.
	RevivedRights []string `json:"revivedRights,omitempty"`
	// LoginsUnknown means that further passwords or tokens may have ended.
	LoginsUnknown bool `json:"loginsUnknown,omitempty"`
	// Warnings say what to do about these.
	Warnings []string `json:"securityWarnings,omitempty"`

	// DroppedDefaults are those of the old cluster that keep less than the node does.
	DroppedDefaults []string `json:"droppedDefaults,omitempty"`

	// LaterTiers has the topics that were created and tiered after the last backup. The caller sets
	// it, from [Backup.LaterTiers].
	LaterTiers []string `json:"laterTieredTopics,omitempty"`
	// GrownTiers has the topics of the backup whose tiers have later records.
	GrownTiers []string `json:"grownTieredTopics,omitempty"`
	// LaterTiersUnknown means that the last catalog cannot be read for that.
	LaterTiersUnknown bool `json:"laterTiersUnknown,omitempty"`
	// PassesBackup is the result of [Backup.HasFullerBackup] for a dry run with the tiers. The
	// caller sets it.
	PassesBackup bool `json:"passesBackup,omitempty"`

	Omitted []string `json:"omittedTopics"` // see Moment
	Expired []string `json:"expiredTopics"` // retention will soon delete records of them
	// Local holds the topics that were tiered, which the new node does not allow.
	Local []string `json:"untieredTopics"`
	// Defaults were those of the old cluster, and are now settings of its topics. Shorter are its
	// settings for groups and producers where the new node keeps those for less time.
	Defaults []string      `json:"keptDefaults"`
	Shorter  []string      `json:"missingSettings"`
	Losses   []report.Loss `json:"losses"`
}

type restorer struct {
	RestoreOptions
	*download
	image    *cluster.Image // the metadata apart from the topics
	secure   func() error   // may be nil
	dirs     []string
	sessions map[string]*partition.ImportSession
	adoption cluster.Adoption
	configs  map[protocol.UUID]*config.Topic
	places   map[LogID]string // the log directory of each partition
	shared   map[LogID]bool   // its tier stays in the bucket
	result   Restored         // guarded by download.mu while logs are read
}

// Restore makes a single node of a backup, in empty directories. After an error it can be repeated.
func Restore(ctx context.Context, o RestoreOptions) (Restored, error) {
	r := &restorer{
		RestoreOptions: o, dirs: o.Config.LogDirs(),
		download: newDownload(o.Store, o.Backup.History(), o.Watcher),
	}
	begun, err := r.checkDirs()
	if err == nil {
		err = r.open(ctx)
	}
	if err == nil {
		err = r.plan(ctx)
	}
	if err == nil && (o.DryRun || begun != nil) {
		err = r.peekAges(ctx)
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
	slices.Sort(r.result.Expired)
	r.result.Expired = slices.Compact(r.result.Expired)
	slices.SortFunc(r.result.Losses, func(a, b report.Loss) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From))
	})
	return r.result, err
}

func (r *restorer) open(ctx context.Context) (err error) {
	if r.Tiers {
		r.snapshot, err = LatestTiers(ctx, r.store, r.Backup.Key, r.Partial)
	} else {
		r.snapshot, err = r.Backup.Read(ctx, r.store)
	}
	if err != nil {
		return err
	}
	r.image, err = cluster.DecodeBackup(r.snapshot.Metadata)
	if err != nil {
		return fmt.Errorf("%s: %w", r.Backup.Key, err)
	}
	if r.Secure != nil {
		r.secure, err = r.Secure(r.snapshot.Metadata)
	}
	return err
}

// finish writes the checkpoints and the metadata, and removes the journal.
func (r *restorer) finish(ctx context.Context) error {
	entries := map[string][]partition.ImportedPartition{}
	for _, l := range r.logs {
		p := partition.ImportedPartition{
			Topic: r.snapshot.Topics[l.Topic].Name, Index: l.Partition, LogStart: r.localStart(l),
			HighWatermark: l.End, Cleaned: -1,
		}
		if l.Compacted {
			p.Cleaned = p.LogStart
		}
		entries[r.places[l.LogID]] = append(entries[r.places[l.LogID]], p)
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
			dir := cmp.Or(r.places[LogID{t.ID, int32(i)}], r.dirs[0])
			t.Partitions[i].Directory = r.sessions[dir].DirectoryID()
		}
	}
	if err := r.shareTiers(ctx); err != nil {
		return err
	}
	if r.secure != nil {
		if err := r.secure(); err != nil {
			return err
		}
	}
	err := cluster.Restore(ctx, cluster.Options{
		NodeID: int32(r.Config.Int("node.id")), Dir: r.MetadataDir, Stores: r.Stores,
		Config: r.Config, Logger: slog.New(slog.DiscardHandler),
	}, r.image.WithSharedSettings(r.Shared), r.adoption, nil)
	if err == nil {
		err = r.FS.Remove(r.journalName())
	}
	return errors.Join(err, r.FS.SyncDir(r.dirs[0]))
}

// shareTiers begins the new node's history if records stay tiered. Its first catalog keeps the old
// cluster from deleting them.
func (r *restorer) shareTiers(ctx context.Context) error {
	tiers := r.snapshot.clone()
	tiers.Moment = Moment{Time: time.Now().UTC()}
	clear(tiers.Logs)
	for _, l := range r.logs {
		if !r.shared[l.LogID] {
			continue
		}
		tiers.Logs[l.LogID] = &Log{Bounds: BoundsOf(l.Record())}
		r.adoption.Tiers = append(r.adoption.Tiers, l.Record())
	}
	if len(tiers.Logs) == 0 {
		return nil
	}
	h := NewHistory(r.adoption.ClusterID)
	first := (&State{History: h, Header: Header{Origin: r.Backup.Key}}).Next(Update{
		Number: 1, Tiers: tiers, Full: true, Suffix: objstore.KeySuffix(r.KeyID),
		Retention: time.Duration(r.Config.Int("backup.retention.ms")) * time.Millisecond,
	})
	err := objstore.MakeDir(r.Store, string(h))
	if err == nil {
		err = first.Write(ctx, r.Store)
	}
	if err != nil {
		return fmt.Errorf("the tiered records cannot be shared, so pass --download: %w", err)
	}
	if err := r.checkSource(ctx); err != nil {
		_ = r.Store.Delete(ctx, first.Key) // "backup remove" deletes it too
		return fmt.Errorf("the backup may have expired meanwhile, so take a later one: %w", err)
	}
	r.result.Sharing = h.Name()
	r.adoption.Bucket = cluster.Bucket{
		History: string(h), Origin: r.Backup.Key, Last: first.Key, Next: first.Key, KeyID: r.KeyID,
	}
	return nil
}

// checkSource returns an error if the catalog that open has read has expired.
func (r *restorer) checkSource(ctx context.Context) error {
	if !r.Tiers || !r.Partial {
		return r.Backup.checkExists(ctx, r.store)
	}
	state, err := loadOrEarlier(ctx, r.store, r.Backup.Key)
	if err == nil && state.Tiers.Index < r.snapshot.Index {
		return objstore.Missing(r.Backup.Key)
	}
	return err
}
