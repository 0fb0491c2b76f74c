package setup

import (
	"log/slog"
	"path/filepath"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/internal/nodekey"
)

// A member may lose its policy directory, or a file with credentials. The only voter could not get
// those from its cluster, so a stopped node looks at its own metadata.

// storedImage returns the metadata of a stopped member if that has a policy, and otherwise nil.
func (n *Node) storedImage() *cluster.Image {
	if !n.clustered {
		return nil
	}
	im, _ := Stopped{MetadataDir: filepath.Dir(n.store)}.image() // A start reports the error.
	if im == nil || im.Security().Version == 0 {
		return nil
	}
	return im
}

// CheckUnsecured returns an error if a node without a policy directory is a member of a secured
// cluster. The server checks its current metadata again.
func (n *Node) CheckUnsecured() error {
	// The key spares every other node from reading its metadata twice.
	if n.exists(filepath.Join(n.home, credentials.KeyFile)) && n.storedImage() != nil {
		return credentials.ErrNoDirectory
	}
	return nil
}

// keepsListeners reports whether the secured brokers have the listeners' own names, as with
// Policy.InPlace.
func keepsListeners(im *cluster.Image, base *config.Broker) bool {
	for _, b := range im.Brokers() {
		for _, e := range b.Endpoints {
			if e.Protocol != plaintext && member.Named(base.Listeners(), e.Name).Name != "" {
				return true
			}
		}
	}
	return len(base.Listeners()) == 0
}

// mendCredentials replaces a record that is lost, or is that of another cluster. It replaces a lost
// key only if the cluster has no other node, which could not verify a new one.
func (n *Node) mendCredentials(log *slog.Logger) error {
	o := n.credentialOptions()
	store, err := credentials.Open(o)
	if err == nil && (store.Pins(store.Record()) || n.exists(nodeFile)) {
		return nil
	}
	im := n.storedImage()
	if im == nil {
		return nil
	}
	record := im.Security()
	if n.record() == nil || err == nil && store.Pins(record) {
		log.Warn("taking the security policy from the metadata, because its file is unusable")
		if err := credentials.New(o).SetRecord(record); err != nil {
			return err
		}
	}
	_, err = credentials.Open(o)
	if err == nil || len(record.Nodes) != 1 || record.Node(o.NodeID) == nil ||
		len(im.Brokers()) > 1 {
		return nil
	}
	log.Warn("creating a key for this node, because its file is unusable")
	key := nodekey.New()
	next := record.Clone()
	next.Pin(o.NodeID, credentials.PublicParts(key))
	next.Version++ // The node commits a record that is newer than the metadata's.
	store = credentials.New(o)
	if err := store.SetRecord(next); err != nil {
		return err
	}
	return store.SetKey(key)
}
