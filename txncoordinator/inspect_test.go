package txncoordinator

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// An id that never began a transaction matches every duration filter.
func TestListFilters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer func() { h.host.Close() }()
		for _, id := range []string{"idle", "old", "young"} {
			mustInit(t, h.shard(), id)
		}
		begin := func(id string, producerID int64) {
			mustAdd(t, h.shard(), id, Producer{producerID, 0}, Partitions{{"t", []int32{0}}})
		}
		begin("old", 1001)
		time.Sleep(time.Minute)
		begin("young", 1002)
		for _, c := range []struct {
			name   string
			filter Filter
			want   string
		}{
			{"none", Filter{LongerThan: -1}, "idle old young"},
			{"state", Filter{
				LongerThan: -1, States: map[kmsg.TransactionState]bool{Ongoing: true},
			}, "old young"},
			{"no state", Filter{LongerThan: -1, States: map[kmsg.TransactionState]bool{}}, ""},
			{"producer", Filter{
				LongerThan: -1, ProducerIDs: map[int64]bool{1000: true, 1002: true},
			}, "idle young"},
			{"duration", Filter{LongerThan: 59 * time.Second}, "idle old"},
			{"duration, exclusive", Filter{LongerThan: time.Minute}, "idle"},
			{"zero duration", Filter{LongerThan: 0}, "idle old"},
			{"id", Filter{LongerThan: -1, ID: func(id string) bool { return id == "old" }}, "old"},
		} {
			var got []string
			for _, row := range mustAwait(t, SubmitList(h.shard(), c.filter)) {
				got = append(got, row.TransactionalID)
			}
			if text := strings.Join(got, " "); text != c.want {
				t.Errorf("%s: %s, want %s", c.name, text, c.want)
			}
		}
		s := mustAwait(t, SubmitSummarize(h.shard()))
		if s.States[Ongoing] != 2 || s.States[Empty] != 1 ||
			time.Since(s.OldestStart) != time.Minute {
			t.Errorf("summary %+v", s)
		}
	})
}
