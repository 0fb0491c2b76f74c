package idempotence

import (
	"errors"
	"testing"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

func TestProvisionalGuardNeedsTheCoordinatorsMarker(t *testing.T) {
	table := New()
	check := func(what string, epoch int16, want error) {
		t.Helper()
		h := &protocol.BatchHeader{ProducerID: 1, ProducerEpoch: epoch, Attributes: 0x10}
		if _, err := table.Check(h, Check{Guard: ProvisionalGuard(7)}); !errors.Is(err, want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	mark := func(epoch int16, coordinator int32) {
		table.ApplyMarker(&protocol.BatchHeader{ProducerID: 1, ProducerEpoch: epoch},
			controlmarkers.Marker{CoordinatorEpoch: coordinator}, 0)
	}
	check("an unknown producer", 3, ErrProvisional)
	mark(3, 7)
	check("after the marker", 3, nil)
	check("another epoch", 4, ErrProvisional)
	mark(3, 8)
	check("after a new coordinator's marker", 3, ErrProvisional)
	mark(4, 7)
	check("after the transaction", 3, ErrEpoch)
}
