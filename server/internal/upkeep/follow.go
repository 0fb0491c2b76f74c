package upkeep

import (
	"context"
	"errors"
	"maps"

	"oncelog/internal/shared"
)

// ErrNewSettings ends the start of a node whose cluster has other settings than it has loaded.
var ErrNewSettings = errors.New("the cluster has newer settings")

// CatchUp is a step of the start, at which the image must be current. It returns ErrNewSettings
// only if another start will load those settings.
func (s *Service) CatchUp(context.Context) error {
	p := s.o.Process
	values := s.o.Node.Image().SharedSettings()
	if p == nil || maps.Equal(known(values), p.Shared) {
		return nil
	}
	next, err := p.Load(known(values))
	if err == nil {
		err = s.copy()
	}
	if err != nil {
		// The node must not delete by a retention that the cluster has replaced.
		return errors.Join(errors.New(`this node cannot apply the cluster's settings; correct its `+
			`own, or run "oncelog config unset"`), err)
	}
	keys := keysOf(next, s.o.Static)
	if maps.Equal(valuesOf(next, keys), valuesOf(s.o.Static, keys)) {
		return nil
	}
	return ErrNewSettings
}

// known leaves out the settings of a later release.
func known(values map[string]string) map[string]string {
	kept := maps.Clone(values)
	maps.DeleteFunc(kept, func(key, _ string) bool { return shared.CheckKey(key) != nil })
	return kept
}

// Follow keeps the file in line with the metadata until ctx is done.
func (s *Service) Follow(ctx context.Context) {
	n := s.o.Node
	for s.o.Process != nil {
		changed := n.Metadata.Load().Changed()
		if err := s.copy(); err != nil { // The next change or start repeats it.
			n.Log.Log(ctx, n.Warnings.Level("shared settings"),
				"cannot store the cluster's settings", "error", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) copy() error {
	s.copying.Lock()
	defer s.copying.Unlock()
	values := s.o.Node.Image().SharedSettings()
	if maps.Equal(values, s.copied) {
		return nil
	}
	err := shared.WriteSettings(s.o.FS, s.o.Static.MetadataHome(), values)
	if err == nil {
		s.copied = values
	}
	return err
}
