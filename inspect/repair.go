package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// lostEpochs is added to leader epochs when entries are lost. Each start raises the epochs without
// writing to the partitions, and running clients ignore metadata with a lower epoch than they have
// seen.
const lostEpochs = 100_000

// maxMissingPartitions bounds the empty partitions that the number in a directory's name may imply.
const maxMissingPartitions = 100_000

// RepairOptions configure Repair. Config, MetadataDir and Tell are required.
type RepairOptions struct {
	Config      *config.Broker
	MetadataDir string
	DryRun      bool                    // change nothing
	Tell        func(line string)       // receives the report
	Progress    func(done, total int64) // bytes read of the current log directory
	History     string                  // of the bucket, if that has several of this cluster
	KeepAll     bool                    // make a mirror whose state is lost an ordinary cluster
	Mirror      bool                    // such a mirror has not been promoted, and stays one
}

// repairer holds the state of one repair.
type repairer struct {
	o        RepairOptions
	importer *importer  // for its journal and the settings of internal topics
	dirs     []*checker // the log directories, locked
	salvaged *cluster.Image
	topics   map[string]*cluster.AdoptedTopic
	adoption cluster.Adoption

	isComplete    bool                   // every entry was recovered
	remembered    map[string]bool        // the topics of the old metadata or of the bucket
	salvagedIndex int64                  // see cluster.Image.BucketIndex
	localStarts   map[bucket.LogID]int64 // of the partitions that have a directory
}

// Repair rebuilds the damaged or lost metadata of a stopped broker from its readable remains, the
// partitions and the bucket. It changes neither the partitions nor intact metadata.
func Repair(ctx context.Context, fsys vfs.FS, o RepairOptions) error {
	m := &importer{fsys: fsys, o: ImportOptions{Config: o.Config}, dirs: o.Config.LogDirs()}
	r := &repairer{o: o, importer: m}
	nodeID := int32(o.Config.Int("node.id"))
	if o.Config.Clustered() {
		return clusteredError(nodeID)
	}
	givenUp, err := logdir.ReadGivenUp(fsys, o.Config.MetadataHome())
	if err != nil {
		return err
	}
	for _, dir := range o.Config.LogDirs() {
		c := &checker{
			fsys: fsys, dir: dir, nodeID: -1,
			o: CheckOptions{MetadataDir: o.MetadataDir, Progress: o.Progress},
		}
		release, err := c.lock()
		if err != nil {
			return err
		}
		defer release()
		if p, err := logdir.ReadProperties(fsys, dir); err == nil {
			if p.NodeID != nodeID {
				return fmt.Errorf(
					"%s belongs to node %d, but node.id is %d: pass the broker's settings",
					dir, p.NodeID, nodeID)
			}
			if slices.Contains(givenUp, [16]byte(p.DirectoryID)) {
				return fmt.Errorf("%s: %w", dir, logdir.ErrGivenUp)
			}
			r.adoption.ClusterID = p.ClusterID
			c.directoryID = p.DirectoryID
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		r.dirs = append(r.dirs, c)
	}
	if needed, err := r.needed(); err != nil || !needed {
		return err
	}
	if err := r.plan(ctx, nodeID); err != nil {
		return err
	}
	if err := r.rescueDeleted(); err != nil {
		return err
	}
	if o.DryRun {
		o.Tell(fmt.Sprintf("would rebuild the metadata with %d topics", len(r.topics)))
		return nil
	}
	metadata := cluster.Options{
		NodeID: nodeID, Dir: o.MetadataDir, Config: o.Config, Logger: slog.New(slog.DiscardHandler),
	}
	kept, err := cluster.Rebuild(ctx, metadata, r.salvaged, r.adoption)
	if err != nil {
		return err
	}
	o.Tell(fmt.Sprintf("rebuilt the metadata with %d topics; what was left of the old is in %s",
		len(r.topics), kept))
	return r.releaseMirror(metadata)
}

// isOlderThanMirror reports whether a mirror's logs have followed later metadata than im.
func (r *repairer) isOlderThanMirror(im *cluster.Image) bool {
	return slices.ContainsFunc(r.dirs, func(c *checker) bool {
		e := logdir.ReadMirrorSerial(c.fsys, c.dir).Entry
		return im.Index < e.Index || im.Mirror().Version < e.Version
	})
}

// releaseMirror makes a mirror's logs follow the new metadata, and no other.
func (r *repairer) releaseMirror(metadata cluster.Options) error {
	followers := slices.DeleteFunc(slices.Clone(r.dirs), func(c *checker) bool {
		return logdir.ReadMirrorSerial(c.fsys, c.dir).Entry.Index == 0
	})
	if len(followers) == 0 {
		return nil
	}
	rebuilt, err := cluster.Open(metadata)
	if err != nil {
		return err
	}
	last := logdir.MetadataEntry{Index: rebuilt.Image().Index, Repaired: !r.isComplete}
	last.Appended = rebuilt.EntryTime(last.Index)
	last.Version = rebuilt.Image().Mirror().Version
	err = rebuilt.Close()
	for _, c := range followers {
		s := logdir.ReadMirrorSerial(c.fsys, c.dir)
		last.Repaired = last.Repaired || s.Entry.Repaired
		s.Entry = last
		err = errors.Join(err, logdir.WriteMirrorSerial(c.fsys, c.dir, s))
	}
	return err
}

// clusteredError refuses to repair a voter, whose rebuilt log would contradict the others' logs.
func clusteredError(nodeID int32) error {
	return fmt.Errorf("this node is part of a cluster, which has the metadata: run "+
		`"oncelog cluster replace %d", and start the node with empty directories`, nodeID)
}

// needed reports whether the metadata is damaged or lost.
func (r *repairer) needed() (bool, error) {
	has, err := cluster.HasMetadata(r.o.MetadataDir)
	if err != nil {
		return false, err
	}
	if has {
		_, err := cluster.ReadImage(r.o.MetadataDir)
		if damage, ok := errors.AsType[*cluster.DamageError](err); ok {
			r.o.Tell(fmt.Sprintf("%s: %v", damage.File, damage.Err))
			return true, nil
		}
		if err == nil {
			r.o.Tell(fmt.Sprintf("the metadata in %s is complete, nothing to repair",
				r.o.MetadataDir))
		}
		return false, err
	}
	for _, c := range r.dirs {
		if present, _ := exists(c.fsys, filepath.Join(c.dir, logdir.KafkaMetadataDir)); present {
			return false, fmt.Errorf(
				"%s holds the metadata of Apache Kafka: run \"oncelog import %s\"",
				c.dir, prose.Word(c.dir))
		}
		other := filepath.Join(c.dir, defaultMetadataDir)
		if present, _ := cluster.HasMetadata(other); present {
			return false, fmt.Errorf("the metadata is in %s, not in %s: set metadata.log.dir=%s",
				other, r.o.MetadataDir, c.dir)
		}
	}
	r.o.Tell("there is no metadata in " + r.o.MetadataDir)
	return true, nil
}

// plan computes the contents of the new metadata.
func (r *repairer) plan(ctx context.Context, nodeID int32) error {
	im, complete, err := cluster.Salvage(r.o.MetadataDir)
	if err != nil {
		return err
	}
	if len(im.Brokers()) > 1 { // the caller has passed the directory without the node's settings
		return clusteredError(nodeID)
	}
	if complete && r.isOlderThanMirror(im) {
		r.o.Tell("the metadata is older than the mirror's logs, so its later entries are lost")
		complete = false
	}
	r.salvaged = im
	r.isComplete = complete
	r.salvagedIndex = im.BucketIndex()
	r.localStarts = map[bucket.LogID]int64{}
	r.topics = map[string]*cluster.AdoptedTopic{}
	for t := range im.Topics() {
		topic := r.newTopic(t.Name, t.ID)
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, cluster.AdoptedPartition{
				LeaderEpoch: p.LeaderEpoch + 1, Directory: p.Directory(nodeID),
			})
		}
	}
	if complete {
		r.o.Tell("every metadata entry was recovered, nothing is lost")
	} else if err := r.replaceLost(ctx); err != nil {
		return err
	}
	if !complete {
		r.keepSettings()
	}
	if err := r.settleMirror(complete); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(r.topics)) {
		r.adoption.Topics = append(r.adoption.Topics, *r.topics[name])
	}
	return nil
}

// keepSettings takes the cluster's settings from the node's own copy, which is newer than what is
// left of the metadata. A lost setting must not expire offsets at once either.
func (r *repairer) keepSettings() {
	values, err := shared.ReadSettings(r.importer.fsys, r.o.Config.MetadataHome())
	if err != nil || values == nil {
		values = r.salvaged.SharedSettings()
	}
	r.salvaged = r.salvaged.WithSharedSettings(shared.WithRetentionStart(values, time.Now()))
}

// settleMirror asks the operator whether the lost entries had a promotion. As a mirror, a promoted
// node would give up what its clients have written.
func (r *repairer) settleMirror(complete bool) error {
	phase := r.salvaged.Mirror().Phase
	const question = "this node was a mirror. If it has been promoted, pass --keep-all, which " +
		"loses nothing. If not, that flag makes it an ordinary cluster with every copied record, " +
		"which may tear transactions, so prefer "
	switch doubtful := phase == cluster.Copying && !complete; {
	case r.o.KeepAll && doubtful:
		r.salvaged = r.salvaged.WithoutMirror()
	case r.o.KeepAll:
	case doubtful && !r.o.Mirror:
		return errors.New(question + "--mirror, with which it goes on copying")
	case phase == cluster.NoMirror && r.topics[cluster.MirrorSamples] != nil:
		return errors.New(question + "a new mirror of the source")
	}
	return nil
}

func (r *repairer) newTopic(name string, id [16]byte) *cluster.AdoptedTopic {
	t := &cluster.AdoptedTopic{Name: name, ID: id, Configs: map[string]string{}}
	maps.Copy(t.Configs, r.salvaged.Config(kmsg.ConfigResourceTypeTopic, name))
	r.topics[name] = t
	return t
}

// replaceLost reconstructs lost entries from the bucket, the partitions and safe defaults.
func (r *repairer) replaceLost(ctx context.Context) error {
	// Producers may hold IDs that no partition has seen. The time in microseconds exceeds all of
	// them, including those allocated after an earlier repair.
	r.adoption.NextProducerID = time.Now().UnixMicro()
	r.adoption.ClusterID = cmp.Or(r.adoption.ClusterID, protocol.NewUUID().String())
	if _, err := r.importer.readJournal(); err != nil {
		return err
	}
	remains, err := r.readBucket(ctx)
	if err != nil {
		return err
	}
	r.remembered = map[string]bool{}
	for name := range r.topics {
		r.remembered[name] = true
	}
	identified := map[string]string{}
	for _, c := range r.dirs {
		entries, err := c.fsys.ReadDir(c.dir)
		if err != nil {
			return err
		}
		c.readCheckpoints()
		partitions := c.listPartitions(entries)
		for _, p := range partitions {
			c.total += logBytes(c.fsys, filepath.Join(c.dir, p.name))
		}
		for _, p := range partitions {
			if err := r.addPartition(c, p, identified); err != nil {
				return err
			}
		}
	}
	for _, t := range r.importer.journal.Topics {
		delete(r.topics, t.Name) // finishing the interrupted import adds it
	}
	if remains != nil {
		if err := r.findTiers(ctx, remains); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.topics)) {
		r.applySafeDefaults(r.topics[name])
	}
	r.o.Tell("metadata entries may be lost: check topic and broker settings, quotas and SCRAM " +
		"users; a deleted topic may be back, empty")
	r.o.Tell("retention is off for all topics (retention.ms=-1, retention.bytes=-1) until you " +
		"set or delete both with kafka-configs --alter")
	r.adoption.Access = r.salvaged.Access()
	restrictAccess(&r.adoption.Access, r.o.Config, r.o.Tell)
	return nil
}

// addPartition reads a partition for its leader epoch. Damage in it is left to the broker's
// recovery. identified maps topics to the directory that their id was taken from.
func (r *repairer) addPartition(c *checker, p partitionDir, identified map[string]string) error {
	dir := filepath.Join(c.dir, p.name)
	t := r.topics[p.topic]
	if t == nil {
		t = r.newTopic(p.topic, protocol.NewUUID())
	}
	if id, err := logdir.ReadTopicID(c.fsys, dir); err == nil {
		if other := identified[p.topic]; other != "" && id != t.ID {
			return fmt.Errorf("%s and %s have different topic ids: move the one of the deleted "+
				"topic out of the log directory", other, dir)
		}
		if id != t.ID && r.remembered[p.topic] {
			clear(t.Configs) // the topic was deleted and created again
			t.Partitions = nil
		}
		t.ID = id
		identified[p.topic] = dir
	} else if errors.Is(err, fs.ErrPermission) {
		return err
	}
	if int(p.index)-len(t.Partitions) > maxMissingPartitions {
		return fmt.Errorf(
			"%s has an implausible partition number: move it out of the log directory", dir)
	}
	growTopic(t, int(p.index)+1)
	a := candidate{part: p, check: newPartitionCheck(c, p)}
	a.check.run()
	known := &t.Partitions[p.index]
	known.LeaderEpoch = max(known.LeaderEpoch, a.nextEpoch(nil))
	known.Directory = c.directoryID
	r.localStarts[bucket.LogID{Topic: t.ID, Partition: p.index}] = a.check.start
	r.adoption.NextProducerID = max(r.adoption.NextProducerID, a.check.maxProducerID+1)
	return nil
}

func growTopic(t *cluster.AdoptedTopic, partitions int) {
	t.Partitions = append(t.Partitions,
		make([]cluster.AdoptedPartition, max(0, partitions-len(t.Partitions)))...)
}

// applySafeDefaults reports a topic, raises its leader epochs and disables its retention, since a
// lost entry may have extended it.
func (r *repairer) applySafeDefaults(t *cluster.AdoptedTopic) {
	settings := cmp.Or(formatConfigs(t.Configs), "none")
	note := ""
	if cluster.IsInternal(t.Name) {
		r.importer.internalConfigs(t.Name, t.Configs)
		// The number of partitions decides where a group or a transactional id is looked up.
		if key := partitionSettings[t.Name]; r.o.Config.Int(key) != int64(len(t.Partitions)) {
			note = fmt.Sprintf("; %s is %d: unless that was changed, directories are missing",
				key, r.o.Config.Int(key))
		}
	} else {
		t.Configs["retention.ms"] = "-1"
		t.Configs["retention.bytes"] = "-1"
		// The broker's default may be compaction.
		t.Configs["cleanup.policy"] = cmp.Or(t.Configs["cleanup.policy"], "delete")
		note = "; now retention.ms=-1 retention.bytes=-1 cleanup.policy=" +
			t.Configs["cleanup.policy"]
	}
	for i := range t.Partitions {
		t.Partitions[i].LeaderEpoch += lostEpochs
	}
	r.o.Tell(fmt.Sprintf("topic %s: %d partitions; last known settings: %s%s",
		t.Name, len(t.Partitions), settings, note))
}
