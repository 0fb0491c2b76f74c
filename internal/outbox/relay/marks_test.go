package relay

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
)

func TestDebtPassesOverTheRowsThatAPartitionHas(t *testing.T) {
	mark := outbox.Mark{HasSince: 3, Has: []int64{5, 9}, HasAny: 2}
	for name, c := range map[string]struct {
		partition int32
		number    int64
		want      bool
	}{
		"present":                    {0, 5, false},
		"lost":                       {0, 6, true},
		"in another partition":       {1, 6, false},
		"in any partition":           {-1, 4, true},
		"early, in any partition":    {-1, 2, false},
		"from before the topic grew": {1, 3, false},
		"in a new partition":         {2, 4, true},
	} {
		if got := mayLack(mark, &kgo.Record{Partition: c.partition}, c.number); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestKeyDoesNotPlaceARowFromBeforeTheTopicGrew(t *testing.T) {
	mark := outbox.Mark{HasSince: 3, Has: []int64{9, 9}}
	record := &kgo.Record{Partition: -1, Key: []byte("k")}
	if !mayLack(mark, record, 3) || mayLack(mark, record, 4) {
		t.Error("only the earlier row may be lost")
	}
}
