package inspect

import (
	"maps"
	"path/filepath"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// supersededFile marks a log directory in which Kafka's metadata log is no longer current.
const supersededFile = ".superseded"

// planAccess adds Kafka's users, ACLs, tokens and quotas to the journal. image is nil for a new
// node.
func (m *importer) planAccess(image *cluster.Image, sources []*source) error {
	all := newKafkaAccess()
	for _, s := range sources {
		if s.kafka == nil {
			continue
		}
		k := s.kafka.access
		if m.wantsAccess(image, s) {
			maps.Copy(all.users, k.users)
			maps.Copy(all.acls, k.acls)
			maps.Copy(all.tokens, k.tokens)
			maps.Copy(all.quotas, k.quotas)
		} else if left := k.list(); !left.Empty() {
			m.printf("%s: %v are not imported; --access imports them", s.dir, left)
		}
	}
	if image != nil {
		m.keepExisting(image, all)
	}
	access := all.list()
	if err := access.Check(); err != nil {
		return rejectf("%v: remove it in Kafka, or pass --access=false", err)
	}
	if image == nil && m.o.Access == nil && slices.ContainsFunc(sources, m.superseded) {
		m.printf("this broker's metadata is lost, and Kafka's lacks all later changes")
		restrictAccess(&access, m.o.Config, m.o.Tell)
	}
	if access.Empty() {
		return nil
	}
	m.journal.Access = access.Encode()
	m.printf("access: %v", access)
	if len(access.ACLs) > 0 && !m.o.Config.AuthorizerEnabled() {
		m.printf("the ACLs are not enforced until you set authorizer.class.name")
	}
	if len(access.Tokens) > 0 {
		m.printf("the tokens work only with Kafka's delegation.token.secret.key")
	}
	return nil
}

// wantsAccess reports whether to import a source's access entries. By default only the first import
// from a cluster does, because a later one would restore what has been revoked since.
func (m *importer) wantsAccess(image *cluster.Image, s *source) bool {
	if m.o.Access != nil {
		return *m.o.Access
	}
	for id := range s.kafka.topics {
		if image != nil && image.TopicByID(id) != nil {
			return false
		}
	}
	return s.whole && len(m.journal.Topics) > 0
}

// keepExisting removes from k the users, tokens and quota entities that the node has already.
func (m *importer) keepExisting(image *cluster.Image, k kafkaAccess) {
	for u := range image.ScramUsers() {
		if k.users[u.Name] != nil {
			m.printf("user %q exists and keeps its password", u.Name)
			delete(k.users, u.Name)
		}
	}
	for q := range image.ClientQuotas() {
		if entity := formatEntity(q.Entity); k.quotas[entity] != nil {
			m.printf("%s has quotas and keeps them", entity)
			delete(k.quotas, entity)
		}
	}
	for t := range image.DelegationTokens() {
		delete(k.tokens, t.ID)
	}
}

// markSuperseded marks the node's log directories that hold Kafka's metadata log.
func (m *importer) markSuperseded() error {
	for _, dir := range m.dirs {
		present, err := exists(m.fsys, filepath.Join(dir, logdir.KafkaMetadataDir))
		if present {
			err = vfs.WriteFileAtomic(m.fsys, filepath.Join(dir, supersededFile), nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// superseded reports whether Oncelog has used a directory after Kafka. Earlier releases left no
// mark, except at a clean stop.
func (m *importer) superseded(s *source) bool {
	marked, _ := exists(m.fsys, filepath.Join(s.dir, supersededFile))
	stopped, _ := exists(m.fsys, filepath.Join(s.dir, logdir.ManifestFile))
	return s.kafka != nil && (marked || stopped)
}
