package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A source is a log directory that contains partitions to import.
type source struct {
	dir     string
	names   []string // of the partitions' directories
	whole   bool     // the directory was named, not only some partitions
	checker *checker
	kafka   *kafkaMetadata
}

// A candidate is a source partition that has been checked.
type candidate struct {
	source *source
	part   partitionDir
	id     protocol.UUID
	check  *partitionCheck
}

// plan finds and validates the source partitions and fills in the journal.
func (m *importer) plan() error {
	image, err := m.readImage()
	if err != nil {
		return err
	}
	sources, err := m.sources()
	if err != nil {
		return err
	}
	for _, s := range sources {
		for _, name := range s.names {
			m.total += logBytes(m.fsys, filepath.Join(s.dir, name))
		}
	}
	if m.o.Copy && !m.o.DryRun {
		m.total *= 2
	}
	byTopic := map[string][]candidate{}
	m.journal.Copy = m.o.Copy
	m.journal.Clean = true
	if image != nil {
		m.journal.ClusterID = image.ClusterID
	}
	for _, s := range sources {
		release, err := m.openSource(s)
		if err != nil {
			return err
		}
		if slices.Contains(m.dirs, s.dir) {
			defer release() // execute locks it again
		} else {
			m.releases = append(m.releases, release)
		}
		m.journal.Clean = m.journal.Clean && (s.checker.clean || len(s.names) == 0)
		for _, name := range s.names {
			a, err := m.checkPartition(s, name)
			if err != nil {
				return err
			}
			byTopic[a.part.topic] = append(byTopic[a.part.topic], a)
			m.journal.NextProducerID = max(m.journal.NextProducerID, a.check.maxProducerID+1)
		}
		if s.kafka != nil {
			m.journal.NextProducerID = max(m.journal.NextProducerID, s.kafka.nextProducerID)
			for _, what := range slices.Sorted(maps.Keys(s.kafka.skipped)) {
				m.printf("%s: %d %s are not imported", s.dir, s.kafka.skipped[what], what)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		if err := m.planTopic(image, name, byTopic[name]); err != nil {
			return err
		}
	}
	m.reportPlan()
	m.planGroupConfigs(image, sources)
	if err := m.planAccess(image, sources); err != nil {
		return err
	}
	return m.validateTopics(image)
}

// readImage returns the node's metadata, or nil if the node has never run.
func (m *importer) readImage() (*cluster.Image, error) {
	has, err := cluster.HasMetadata(m.o.MetadataDir)
	if err != nil || !has {
		return nil, err
	}
	image, err := cluster.ReadImage(m.o.MetadataDir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrImport, err)
	}
	for _, b := range image.Brokers() {
		if b.ID != m.nodeID {
			return nil, rejectf(
				"the cluster has brokers other than %d: import into a single-node cluster",
				m.nodeID)
		}
	}
	return image, nil
}

// sources resolves ImportOptions.Sources to partitions, grouped by log directory.
func (m *importer) sources() ([]*source, error) {
	byDir := map[string]*source{}
	add := func(dir, name string) {
		if byDir[dir] == nil {
			byDir[dir] = &source{dir: dir}
		}
		if s := byDir[dir]; name != "" && !slices.Contains(s.names, name) {
			s.names = append(s.names, name)
		}
	}
	for _, arg := range m.o.Sources {
		dir, err := filepath.Abs(arg)
		if err != nil {
			return nil, err
		}
		entries, err := m.fsys.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrImport, err)
		}
		_, _, suffix, ok := logdir.ParseDirName(filepath.Base(dir))
		if ok && (suffix == "" || suffix == logdir.StraySuffix) && looksLikePartition(entries) {
			add(filepath.Dir(dir), filepath.Base(dir))
			continue
		}
		found := 0
		for _, e := range entries {
			_, _, suffix, ok := logdir.ParseDirName(e.Name())
			switch {
			case e.Name() == logdir.KafkaMetadataDir:
				add(dir, "") // Kafka's metadata.log.dir may have nothing else
				found++
			case !e.IsDir() || !ok || logdir.IsOtherDir(e.Name()):
			case suffix == logdir.DeleteSuffix, logdir.IsHiddenDir(m.fsys, dir, e.Name()):
			case suffix != "":
				m.printf("%s: stray or future replica, not imported", filepath.Join(arg, e.Name()))
			default:
				add(dir, e.Name())
				found++
			}
		}
		if found == 0 {
			return nil, rejectf(
				"%s is neither a partition's directory nor a log directory with partitions", arg)
		}
		byDir[dir].whole = true
	}
	return slices.SortedFunc(maps.Values(byDir), func(a, b *source) int {
		return strings.Compare(a.dir, b.dir)
	}), nil
}

func looksLikePartition(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == logdir.MetadataFile || filepath.Ext(e.Name()) == log.ExtLog
	})
}

// openSource locks a source against brokers and reads its checkpoints and its Kafka metadata.
func (m *importer) openSource(s *source) (release func(), err error) {
	s.checker = &checker{fsys: m.fsys, dir: s.dir, nodeID: -1}
	before := m.done
	s.checker.o.Progress = func(done, _ int64) { m.advance(before + done - m.done) }
	release, err = s.checker.lock()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrImport, err)
	}
	s.checker.checkCleanShutdown()
	if slices.ContainsFunc(s.names, logdir.IsTruncatedName) {
		s.checker.clean = false // It has only batches, from which a recovery derives the rest.
	}
	s.checker.readCheckpoints()
	for _, f := range s.checker.report.Findings {
		if f.Severity > Note {
			m.printf("%s: %s: %s", s.dir, f.Path, f.What)
		}
	}
	s.kafka, err = readKafkaMetadata(m.fsys, filepath.Join(s.dir, logdir.KafkaMetadataDir))
	if err != nil {
		release()
		return nil, fmt.Errorf("%w: Kafka's metadata: %w", ErrImport, err)
	}
	if err := m.checkOwner(s.dir); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// checkOwner verifies the node ID and cluster ID of a source that is one of the node's own log
// directories. A node without a cluster ID adopts that of the directory.
func (m *importer) checkOwner(dir string) error {
	p, err := logdir.ReadProperties(m.fsys, dir)
	switch {
	case err != nil || !slices.Contains(m.dirs, dir): // execute reports a bad file
	case p.NodeID != m.nodeID:
		return rejectf("%s belongs to node %d, but node.id is %d", dir, p.NodeID, m.nodeID)
	case m.journal.ClusterID == "":
		m.journal.ClusterID = p.ClusterID
	case m.journal.ClusterID != p.ClusterID:
		return rejectf("%s belongs to cluster %s, but the node to cluster %s: import it from a "+
			"directory that isn't in log.dirs", dir, p.ClusterID, m.journal.ClusterID)
	}
	return nil
}

// checkPartition reads a whole partition and rejects it if it is damaged.
func (m *importer) checkPartition(s *source, name string) (candidate, error) {
	topic, index, _, _ := logdir.ParseDirName(name)
	a := candidate{source: s, part: partitionDir{name, topic, index}}
	id, err := logdir.ReadTopicID(m.fsys, filepath.Join(s.dir, name))
	if err != nil {
		return a, fmt.Errorf("%w: %w", ErrImport, err)
	}
	a.id = id
	a.check = newPartitionCheck(s.checker, a.part)
	a.check.run()
	for _, f := range a.check.findings {
		switch f.Severity {
		case Error:
			err = errors.Join(err, errors.New(f.String()))
		case Warning:
			m.printf("%s: %s: %s", s.dir, f.Path, f.What)
		}
	}
	if err != nil {
		return a, fmt.Errorf("%w: %s is damaged: %w", ErrImport, filepath.Join(s.dir, name), err)
	}
	return a, nil
}
