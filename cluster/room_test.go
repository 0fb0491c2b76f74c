package cluster

import (
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/balance"
)

// The limit is 100, and the node has measured 60 bytes. A Load of v0.5.0 has no Usage.
func TestRoomNeverCountsAnUnknownSizeAsZero(t *testing.T) {
	awake := time.Unix(1000, 0)
	budgeted := &Usage{Bytes: 60, Budgeted: true}
	partly := assigned{bytes: 30, adding: 10, unmeasured: true}
	for name, c := range map[string]struct {
		usage *Usage
		held  assigned
		after time.Duration
		want  balance.Node
	}{
		"all is known":    {budgeted, assigned{bytes: 70}, 0, balance.Node{Room: 30}},
		"one is unknown":  {budgeted, partly, 0, balance.Node{Room: 30}},
		"no budget":       {&Usage{Bytes: 60}, partly, 0, balance.Node{Room: 30}},
		"v0.5.0":          {nil, assigned{bytes: 70}, 0, balance.Node{Room: 30}},
		"v0.5.0, unknown": {nil, partly, 0, balance.Node{Room: 70, Unmeasured: true}},
		"v0.5.0, later":   {nil, partly, sizePatience, balance.Node{Room: 70}},
		"v0.5.0, full":    {nil, assigned{bytes: 80}, 0, balance.Node{Room: 20, AtBudget: true}},
		"no budget, later": {
			&Usage{Bytes: 60}, partly, sizePatience, balance.Node{Room: 30, TakesUnmeasured: true},
		},
		"an unknown copy": {
			budgeted, assigned{unmeasured: true, addingUnmeasured: true}, sizePatience,
			balance.Node{Room: 40, Unmeasured: true},
		},
	} {
		b := balancer{awakeSince: awake, loadedAt: map[int32]time.Time{0: awake}}
		var n balance.Node
		b.setRoom(&n, &Load{Limit: 100, Usage: c.usage}, c.held, awake.Add(c.after))
		if n != c.want {
			t.Errorf("%s: got %+v, want %+v", name, n, c.want)
		}
	}
}

func TestLoadTravelsWithAndWithoutUsage(t *testing.T) {
	for _, usage := range []*Usage{nil, {5, true, true, []TrimmedReplica{{Index: 6}}, 7}} {
		sent := &Load{1, 2, 3, []PartitionLoad{{Index: 4}}, usage}
		var req kmsg.BrokerHeartbeatRequest
		sent.Put(&req)
		if got := loadOf(&req); !reflect.DeepEqual(got, sent) {
			t.Errorf("got %+v, want %+v", got, sent)
		}
	}
}
