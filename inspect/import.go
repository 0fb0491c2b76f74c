package inspect

import (
	"cmp"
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

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// An import adopts partitions that Apache Kafka wrote, or stray partitions, in these steps:
//
//  1. Check every partition and build a plan. A dry run ends here.
//  2. Write the plan to JournalFile in the first log directory.
//  3. Add the partitions to the checkpoints. Remove the clean-shutdown marker unless the sources
//     were shut down cleanly too.
//  4. Rename each partition into place. With Copy, make a durable copy first and rename that.
//  5. Add all topics, users and ACLs to the metadata atomically. This is the commit point.
//  6. Mark Kafka's metadata as superseded, and remove the journal. If raft/ is lost later, a new
//     import then restricts access as a repair does.
//
// An error before the commit point rolls back step 4. After a crash, the journal prevents the
// broker from starting, and the next import repeats steps 3 to 6, which are idempotent.

// JournalFile is the file in the first log directory that holds the plan of an unfinished import.
const JournalFile = ".import"

const maxJournalBytes = 256 << 20

// ImportOptions configure Import.
type ImportOptions struct {
	Config      *config.Broker // of the node
	MetadataDir string         // of the node
	Sources     []string       // log directories, or directories of single partitions
	Copy        bool           // copy the partitions instead of moving them
	DryRun      bool           // change nothing
	Partial     bool           // create missing partitions empty
	// TopicConfigs are set on every non-internal topic and override Kafka's metadata.
	TopicConfigs map[string]string
	// Access selects whether to import Kafka's SCRAM users, ACLs, delegation tokens and quotas. If
	// it is nil, they come with the first whole log directory of a cluster.
	Access *bool
	// Tell, if not nil, receives lines that describe the plan and anything that is skipped.
	Tell func(line string)
	// Progress, if not nil, is called with the bytes of segments processed so far. With Copy each
	// byte counts twice: when it is checked and when it is copied.
	Progress func(done, total int64)
}

// Imported summarizes an import or a dry run.
type Imported struct {
	Topics, Partitions int
	Records            int64
}

// ErrImport means that an import was rejected before it changed anything.
var ErrImport = errors.New("can't import")

// A journal is the self-contained plan of an import. It is stored as JSON, so its field names are
// part of the disk format.
type journal struct {
	Version        int
	ClusterID      string
	NextProducerID int64
	Clean          bool
	Copy           bool
	Topics         []plannedTopic
	Access         []byte `json:",omitempty"` // an encoded cluster.Access; needs version 2

	GroupConfigs map[string]map[string]string `json:",omitempty"` // needs version 3
}

type plannedTopic struct {
	Name       string
	ID         string
	Configs    map[string]string
	Epochs     []int32 // initial leader epoch by partition
	Partitions []plannedPartition
}

type plannedPartition struct {
	partition.ImportedPartition
	From    string // source directory
	Dir     string // destination log directory
	Records int64
}

func (p *plannedPartition) destination() string {
	return filepath.Join(p.Dir, logdir.DirName(p.Topic, p.Index))
}

// An importer holds the state of one import.
type importer struct {
	fsys    vfs.FS
	o       ImportOptions
	nodeID  int32
	dirs    []string // the node's log directories
	journal journal
	records int64

	done, total int64 // for Progress

	releases []func() // unlock the sources
}

// Import adds the partitions in o.Sources to a stopped broker.
func Import(ctx context.Context, fsys vfs.FS, o ImportOptions) (Imported, error) {
	if o.Tell == nil {
		o.Tell = func(string) {}
	}
	if o.Config.Clustered() {
		return Imported{}, rejectf("this node is part of a cluster: import into a single node, " +
			"and copy the topics from there with a client")
	}
	m := &importer{fsys: fsys, o: o, nodeID: int32(o.Config.Int("node.id"))}
	for _, dir := range o.Config.LogDirs() {
		abs, err := filepath.Abs(dir)
		if err != nil {
			return Imported{}, err
		}
		m.dirs = append(m.dirs, abs)
	}
	defer func() {
		for _, release := range m.releases {
			release()
		}
	}()
	resumed, err := m.readJournal()
	if err != nil {
		return Imported{}, err
	}
	if resumed {
		o.Tell("an import was interrupted, finishing it first")
		for _, dir := range m.dirs {
			for _, p := range m.partitions(dir) {
				m.total += logBytes(fsys, p.From)
			}
		}
	} else if err := m.plan(); err != nil {
		return Imported{}, err
	}
	done := Imported{Topics: len(m.journal.Topics), Records: m.records}
	for _, t := range m.journal.Topics {
		done.Partitions += len(t.Partitions)
	}
	if o.DryRun || done.Topics == 0 && m.journal.Access == nil {
		return done, nil
	}
	return done, m.execute(ctx, resumed)
}

// advance reports n more bytes as processed.
func (m *importer) advance(n int64) {
	m.done += n
	if m.o.Progress != nil && n > 0 {
		m.o.Progress(m.done, m.total)
	}
}

// printf passes a formatted line to ImportOptions.Tell.
func (m *importer) printf(format string, args ...any) { m.o.Tell(fmt.Sprintf(format, args...)) }

// rejectf returns an error that wraps ErrImport.
func rejectf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrImport, fmt.Sprintf(format, args...))
}

// execute locks the node's log directories and performs steps 2 to 6 of the import.
func (m *importer) execute(ctx context.Context, resumed bool) error {
	sessions, err := partition.OpenForImport(m.fsys, m.dirs, m.journal.ClusterID, m.nodeID)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrImport, err)
	}
	defer func() {
		for _, session := range sessions {
			session.Release()
		}
	}()
	if !resumed {
		if err := m.writeJournal(sessions[m.dirs[0]]); err != nil {
			return err
		}
	}
	if err := m.installAll(sessions); err != nil {
		return m.abort(err)
	}
	m.advance(m.total - m.done) // partitions that were in place already
	if err := m.register(ctx, sessions); err != nil {
		return m.abort(err)
	}
	if err := m.markSuperseded(); err != nil {
		return m.abort(err)
	}
	return m.removeJournal()
}

// abort rolls the import back after cause, unless the metadata may list its topics already.
func (m *importer) abort(cause error) error {
	if committed, err := m.committed(); committed || err != nil {
		return fmt.Errorf("%w: run the import again to continue", cause)
	}
	return errors.Join(cause, m.rollBack())
}

func (m *importer) committed() (bool, error) {
	if has, err := cluster.HasMetadata(m.o.MetadataDir); !has {
		return false, err
	}
	image, err := cluster.ReadImage(m.o.MetadataDir)
	return err == nil && slices.ContainsFunc(m.journal.Topics, func(t plannedTopic) bool {
		known := image.Topic(t.Name)
		return known != nil && protocol.UUID(known.ID).String() == t.ID
	}), err
}

func (m *importer) journalName() string { return filepath.Join(m.dirs[0], JournalFile) }

// readJournal loads the plan of an interrupted import and reports whether there is one.
func (m *importer) readJournal() (bool, error) {
	data, err := vfs.ReadFile(m.fsys, m.journalName(), maxJournalBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &m.journal)
	}
	if err == nil && (m.journal.Version < 1 || m.journal.Version > 3) {
		err = fmt.Errorf("version %d", m.journal.Version)
	}
	if err != nil {
		return false, fmt.Errorf("%w: %s: %w", ErrImport, m.journalName(), err)
	}
	return true, nil
}

func (m *importer) writeJournal(session *partition.ImportSession) error {
	m.journal.Version = 1
	if m.journal.Access != nil {
		m.journal.Version = 2 // an earlier release would finish the import without the ACLs
	}
	if m.journal.GroupConfigs != nil {
		m.journal.Version = 3
	}
	if m.journal.ClusterID == "" {
		m.journal.ClusterID = session.ClusterID()
	}
	data, err := json.MarshalIndent(m.journal, "", " ")
	if err != nil {
		return err
	}
	return vfs.WritePrivateFile(m.fsys, m.journalName(), data)
}

func (m *importer) removeJournal() error {
	if err := m.fsys.Remove(m.journalName()); err != nil {
		return err
	}
	return m.fsys.SyncDir(m.dirs[0])
}

// partitions returns the planned partitions of a log directory.
func (m *importer) partitions(dir string) (list []*plannedPartition) {
	for i := range m.journal.Topics {
		for k := range m.journal.Topics[i].Partitions {
			if p := &m.journal.Topics[i].Partitions[k]; p.Dir == dir {
				list = append(list, p)
			}
		}
	}
	return list
}

// installAll writes the checkpoints and moves or copies every partition into place.
func (m *importer) installAll(sessions map[string]*partition.ImportSession) error {
	for dir, session := range sessions {
		list := m.partitions(dir)
		if len(list) == 0 {
			continue
		}
		imported := make([]partition.ImportedPartition, len(list))
		for i, p := range list {
			imported[i] = p.ImportedPartition
		}
		if err := session.WriteCheckpoints(imported, m.journal.Clean); err != nil {
			return err
		}
		for _, p := range list {
			if err := m.install(p); err != nil {
				return fmt.Errorf("%s: %w", p.From, err)
			}
		}
		if err := m.fsys.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// adopted returns the metadata of the topic's partitions. Missing partitions are assigned to the
// first log directory.
func (m *importer) adopted(
	t *plannedTopic, sessions map[string]*partition.ImportSession,
) []cluster.AdoptedPartition {
	partitions := make([]cluster.AdoptedPartition, len(t.Epochs))
	for i, epoch := range t.Epochs {
		partitions[i] = cluster.AdoptedPartition{
			LeaderEpoch: epoch, Directory: sessions[m.dirs[0]].DirectoryID(),
		}
	}
	for _, p := range t.Partitions {
		partitions[p.Index].Directory = sessions[p.Dir].DirectoryID()
	}
	return partitions
}

// register adds the topics to the metadata.
func (m *importer) register(
	ctx context.Context, sessions map[string]*partition.ImportSession,
) error {
	c, err := cluster.Open(cluster.Options{
		NodeID: m.nodeID, Dir: m.o.MetadataDir, Config: m.o.Config,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	a := cluster.Adoption{
		ClusterID: m.journal.ClusterID, NextProducerID: m.journal.NextProducerID,
		GroupConfigs: m.journal.GroupConfigs,
	}
	a.Access, err = cluster.DecodeAccess(m.journal.Access)
	if err != nil {
		return errors.Join(err, c.Close())
	}
	for _, t := range m.journal.Topics {
		id, err := protocol.ParseUUID(t.ID)
		if err != nil {
			return errors.Join(err, c.Close())
		}
		if known := c.Image().Topic(t.Name); known != nil && known.ID == id {
			continue // the import was interrupted after its commit point
		}
		a.Topics = append(a.Topics, cluster.AdoptedTopic{
			Name: t.Name, ID: id, Configs: t.Configs, Partitions: m.adopted(&t, sessions),
		})
	}
	return errors.Join(c.Adopt(ctx, a), c.Close())
}

// reportPlan prints one line per topic and totals the records.
func (m *importer) reportPlan() {
	for _, t := range m.journal.Topics {
		records := int64(0)
		for _, p := range t.Partitions {
			records += p.Records
		}
		settings := cmp.Or(formatConfigs(t.Configs), "no settings")
		m.printf("topic %s, id %s: %d of %d partitions, %d records, %s",
			t.Name, t.ID, len(t.Partitions), len(t.Epochs), records, settings)
		m.records += records
	}
}

// formatConfigs returns the configs as sorted, space-separated key=value pairs.
func formatConfigs(configs map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		pairs = append(pairs, key+"="+configs[key])
	}
	return strings.Join(pairs, " ")
}

// Interrupted reports whether dir contains the journal of an unfinished import.
func Interrupted(fsys vfs.FS, dir string) (bool, error) {
	return exists(fsys, filepath.Join(dir, JournalFile))
}
