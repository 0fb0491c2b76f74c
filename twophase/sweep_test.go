package twophase

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestRowIsKeptUntilItsTransactionHasEnded(t *testing.T) {
	for _, c := range []struct {
		stored int16
		state  state
		want   bool
	}{
		{5, state{State: "CompleteCommit", ProducerEpoch: 6}, true},
		{5, state{State: "PrepareCommit", ProducerEpoch: 6}, false},
		{5, state{State: "PrepareCommit", ProducerEpoch: 5}, false},
		{5, state{State: "CompleteCommit", ProducerEpoch: 5}, false}, // that of epoch 4
		{noEpoch, state{State: "Empty"}, true},
		{5, state{ErrorCode: kerr.TransactionalIDNotFound.Code}, true},
	} {
		if got := finished(row{epoch: c.stored}, c.state); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
