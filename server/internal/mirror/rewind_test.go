package mirror

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

func TestLimitOfAGroup(t *testing.T) {
	r := rewind{"orders": {
		{Start: 3, End: 30, Silence: time.Second}, {Start: 3, End: 30, Silence: time.Minute},
		{Start: 3, End: 30},
	}}
	copied := logBounds{Silence: time.Second}
	for name, c := range map[string]struct {
		partition     int32
		commits       logBounds
		sampled, want int64
	}{
		"copied":                        {0, copied, 10, 30},
		"silent":                        {1, copied, 10, 10},
		"silent, as are the commits":    {1, logBounds{Silence: time.Minute}, 10, 30},
		"silent, and a later group":     {1, copied, 0, 3},
		"diverged or forgotten":         {2, copied, 10, 10},
		"commits of another history":    {0, logBounds{}, 10, 10},
		"a partition that may be added": {3, copied, 10, 0},
	} {
		if got := r.limit("orders", c.partition, c.commits, c.sampled); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestOffsetsOfAReplacedTopicDoNotCountForItsSuccessor(t *testing.T) {
	point := &consistentPoint{Ends: offsets{"kept": {7}}}
	f := &forcing{ledger: &ledger{Cut: point}, memory: new(memory)}
	f.memory.Shown = map[string]time.Time{"shown": {}}
	r := f.rewindReplaced([]copyState{
		{topic: "same", key: key{"kept", 0}, state: new(state)},
		{topic: "replaced", key: key{"new", 0}, state: &state{Start: 2, End: 150}},
		{topic: "shown", key: key{"hidden", 0}, state: &state{End: 4}},
	}, map[string][]cluster.MirrorCut{
		"same": {{End: 7}}, "replaced": {{End: 150}}, "shown": {{End: 4}},
	})
	commits := logBounds{Silence: 1}
	same := r.limit("same", 0, commits, 0)
	replaced := r.limit("replaced", 0, commits, 0)
	shown := r.limit("shown", 0, commits, 0)
	if same != 7 || replaced != 2 || shown != 4 {
		t.Errorf("the limits are %d, %d and %d", same, replaced, shown)
	}
}

func TestCommitAfterARemovalMayBeOfAnotherTopic(t *testing.T) {
	const removed = -1
	type record struct{ offset, millis int64 }
	for name, c := range map[string]struct {
		records []record // The sample ends after the first.
		want    int64
	}{
		"no removal":       {[]record{{4, 1}, {9, 2}}, 9},
		"a reused name":    {[]record{{4, 1}, {removed, 2}, {8, 3}, {9, 4}}, 4},
		"a lower commit":   {[]record{{4, 1}, {removed, 2}, {3, 3}}, 3},
		"two removals":     {[]record{{4, 1}, {removed, 2}, {8, 3}, {removed, 4}, {9, 5}}, 0},
		"an early removal": {[]record{{4, 1}, {removed, 2}, {8, 3}, {9, 2 + reuseMillis}}, 9},
	} {
		table := &offsetTable{
			sampleEnd: 1,
			committed: map[offsetKey]storedOffset{}, removed: map[offsetKey]storedOffset{},
		}
		key := kmsg.OffsetCommitKey{Version: 1, Group: "g", Topic: "orders"}
		for at, r := range c.records {
			rec := protocol.Record{Key: key.AppendTo(nil)}
			if r.offset != removed {
				value := kmsg.OffsetCommitValue{
					Version: 3, Offset: r.offset, CommitTimestamp: r.millis,
				}
				rec.Value = value.AppendTo(nil)
			}
			b, err := protocol.AppendBatch(nil,
				protocol.BatchSpec{BaseTimestamp: r.millis, ProducerID: -1}, []protocol.Record{rec})
			if err == nil {
				b.SetBase(int64(at), 0)
				err = table.apply(b)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		agreed := logBounds{End: 30, Silence: time.Second}
		got := table.committed[offsetKey{"g", "orders", 0}].offset
		r := rewind{"orders": {agreed}}
		for _, o := range r.lowerOffsets(new(cluster.Image), agreed, table.committed) {
			got = o.Offset
		}
		if got != c.want {
			t.Errorf("%s: the group continues at %d, want %d", name, got, c.want)
		}
	}
}

func TestOffsetsInADeletedTopic(t *testing.T) {
	withID := storedOffset{offset: 8, sampled: 2, topicID: protocol.UUID{1}}
	withoutID := storedOffset{offset: 8, sampled: 2}
	for name, c := range map[string]struct {
		sampled, witnessed bool
		offset             storedOffset
		want               int64
	}{
		"deleted after the sample":        {true, false, withoutID, 2},
		"witnessed":                       {false, true, withID, 10},
		"witnessed, without a topic id":   {false, true, withoutID, 0},
		"deleted while the link was down": {false, false, withID, 0},
	} {
		s := &sample{Ends: offsets{}}
		if c.sampled {
			s.Ends["id"] = []int64{10}
		}
		m := &memory{Deleted: map[string]deletion{"id": {Witnessed: c.witnessed}}}
		kept := copyState{topic: "orders", key: key{"id", 0}, state: &state{Key: key{"id", 0}}}
		m.amend(kept.state, 0)
		f := &forcing{ledger: &ledger{Sample: s}, memory: m}
		r := f.newRewind([]copyState{kept}, map[string][]cluster.MirrorCut{"orders": {{End: 10}}})
		if got := r.limitOffset("orders", 0, logBounds{Silence: 1}, c.offset); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestOffsetsInATopicThatTheSampleLacks(t *testing.T) {
	replaced := map[string]deletion{"old": {Name: "orders", Replaced: true}}
	for name, c := range map[string]struct {
		deleted map[string]deletion
		kept    offsets
		agreed  bool
		offset  storedOffset
		want    int64
	}{
		"new":                      {nil, nil, true, storedOffset{}, 10},
		"committed before it":      {nil, nil, true, storedOffset{isSampled: true}, 0},
		"a successor":              {replaced, nil, true, storedOffset{}, 0},
		"a successor, with its id": {replaced, nil, true, storedOffset{topicID: [16]byte{1}}, 10},
		"returned and compared":    {nil, offsets{"id": {10}}, true, storedOffset{}, 10},
		"returned, not compared":   {nil, offsets{"id": {10}}, false, storedOffset{sampled: 4}, 0},
	} {
		orders := copyState{topic: "orders", key: key{"id", 0}, state: &state{Agreed: c.agreed}}
		f := &forcing{
			ledger: &ledger{Sample: &sample{Kept: c.kept}}, memory: &memory{Deleted: c.deleted},
		}
		r := f.newRewind([]copyState{orders}, map[string][]cluster.MirrorCut{"orders": {{End: 10}}})
		if got := r.limitOffset("orders", 0, logBounds{Silence: 1}, c.offset); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestOffsetsThatThePromotionCommitsAreLoweredToo(t *testing.T) {
	const completed = 7
	const aborted = 8
	point := &consistentPoint{Ends: offsets{"offsets": {3}}}
	f := &forcing{ledger: &ledger{Cut: point}, memory: new(memory)}
	r := f.rewindReplaced([]copyState{
		{topic: cluster.ConsumerOffsets, key: key{"offsets", 0}, state: new(state)},
		{topic: "replaced", key: key{"new", 0}, state: &state{Start: 2, End: 150}},
	}, map[string][]cluster.MirrorCut{
		cluster.ConsumerOffsets: {{End: 3, Commit: []int64{completed}}}, "replaced": {{End: 150}},
	})
	table := &offsetTable{
		next:      3,
		committed: map[offsetKey]storedOffset{}, removed: map[offsetKey]storedOffset{},
		pending: map[int64]map[offsetKey]storedOffset{
			completed: {{"kept", "replaced", 0}: {at: 1, offset: 90}},
			aborted:   {{"dropped", "replaced", 0}: {at: 2, offset: 90}},
		},
	}
	commits := r[cluster.ConsumerOffsets][0]
	got := r.lowerOffsets(new(cluster.Image), commits, table.after(commits.Completed).committed)
	if len(got) != 1 || string(got[0].Group) != "kept" || got[0].Offset != 2 {
		t.Errorf("the lowered offsets are %+v", got)
	}
	if len(table.committed) != 0 {
		t.Error("a plan has changed the table, which the next attempt uses")
	}
}
