package cluster

import (
	"errors"
	"log/slog"

	"github.com/hashicorp/go-hclog"

	"oncelog/cluster/quorum"
	"oncelog/cluster/raftstore"
	"oncelog/protocol"
)

// DamageError reports a damaged or missing file that prevents reading the complete metadata.
type DamageError = raftstore.DamageError

// RepairAdvice is appended to every error that a metadata repair resolves.
const RepairAdvice = raftstore.RepairAdvice

// HasMetadata reports whether a controller has committed anything in dir. Damaged metadata counts;
// the files of an interrupted first start do not.
func HasMetadata(dir string) (bool, error) { return raftstore.HasState(dir) }

// ReadImage returns the image stored in dir without modifying any file. The controller must be
// stopped. Every entry in the log counts as committed, which is true for a single voter.
func ReadImage(dir string) (*Image, error) {
	im, _, err := Verify(dir)
	return im, err
}

// Verify is like ReadImage, but also returns warnings about damage that Open repairs without loss.
// For other damage the error is a *DamageError.
func Verify(dir string) (im *Image, warnings []string, err error) {
	machine := newFSM()
	warnings, err = raftstore.Replay(dir, machine)
	if err != nil {
		return nil, nil, err
	}
	return machine.publisher.image.Load(), warnings, nil
}

// ReadDirectory returns the id by which the quorum knows the stopped member with the metadata in
// dir, or zero if that has never started.
func ReadDirectory(dir string) (id protocol.UUID, _ error) {
	if found, err := HasMetadata(dir); !found {
		return id, err
	}
	store, err := raftstore.OpenMember(dir, slog.New(slog.DiscardHandler), hclog.NewNullLogger())
	if err != nil {
		return id, err
	}
	id, err = quorum.StoredDirectory(store)
	return id, errors.Join(err, store.Close())
}
