package rolling

import (
	"errors"
	"testing"

	"oncelog/protocol/report"
)

func TestNodeThatIsDownOutweighsLag(t *testing.T) {
	nodes := []report.ManagedNode{{ID: 1, Up: true, Lagging: 2}, {ID: 2}}
	if err := checkWhole(nodes); !errors.Is(err, downError(2)) {
		t.Errorf("got %v", err)
	}
	nodes[1].Up = true
	if err := checkWhole(nodes); err == nil || errors.As(err, new(downError)) {
		t.Errorf("got %v", err)
	}
	nodes[0].Lagging = 0
	if err := checkWhole(nodes); err != nil {
		t.Error(err)
	}
}
