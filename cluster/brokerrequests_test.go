package cluster

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRegistrationNeedsOwnDirectoriesAndTheFeatures(t *testing.T) {
	type request = kmsg.BrokerRegistrationRequest
	own := [16]byte{1}
	foreign := [16]byte{2}
	im := mustReplay(t, newCluster(t, 1, 0, 0).im,
		brokerRecord{broker: Broker{ID: 1, LogDirs: [][16]byte{own}}},
		brokerRecord{broker: Broker{ID: 2, LogDirs: [][16]byte{foreign}}})
	dirs := func(ids ...[16]byte) func(*request) { return func(r *request) { r.LogDirs = ids } }
	for name, c := range map[string]struct {
		change func(*request)
		want   error
	}{
		"added directory":    {dirs(own, [16]byte{3}), nil},
		"no directory":       {dirs(), kerr.InvalidRegistration},
		"repeated directory": {dirs(own, own), kerr.InvalidRegistration},
		"foreign directory":  {dirs(own, foreign), kerr.InvalidRegistration},
		"before directories": {func(r *request) {
			r.Version = 1
			r.LogDirs = nil
		}, nil},
		"missing feature": {func(r *request) { r.Features = nil }, kerr.InvalidRegistration},
		"older release": {
			func(r *request) { r.Features[0].MaxSupportedVersion-- }, kerr.UnsupportedVersion,
		},
	} {
		req := Registration{BrokerID: 1, LogDirs: [][16]byte{own}}.Request()
		c.change(req)
		if err := im.checkCapabilities(req); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
