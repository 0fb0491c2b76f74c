package cluster

import "oncelog/cluster/raftstore"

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
