package sharecoordinator

import (
	"errors"
	"slices"
	"testing"
)

func TestRewinderLeavesNoStateFromTheLimitOn(t *testing.T) {
	key := Key{Group: "jobs"}
	done := func(first, last int64) StateBatch { return StateBatch{first, last, 2, 1} }
	stored := State{
		StateEpoch: 3, StartOffset: 10, Batches: []StateBatch{done(12, 14), done(20, 22)},
	}
	for limit, want := range map[int64]State{
		30: stored,
		14: {StateEpoch: 3, StartOffset: 10, Batches: []StateBatch{done(12, 13)}},
		7:  {StateEpoch: 3, StartOffset: 7},
	} {
		r := NewRewinder()
		err := errors.Join(
			r.Replay(0, encode(snapshotType, key, &value{State: State{StartOffset: 4}}), true),
			r.Replay(1, encode(snapshotType, key, &value{State: stored}), false))
		for _, record := range r.Snapshots(func(_ Key, trusted int64) int64 {
			if trusted != 4 {
				t.Errorf("the trusted start offset is %d", trusted)
			}
			return limit
		}) {
			err = errors.Join(err, r.Replay(2, record, false))
		}
		got := r.machine.entries[key].State
		if err != nil || got.StateEpoch != want.StateEpoch || got.StartOffset != want.StartOffset ||
			!slices.Equal(got.Batches, want.Batches) {
			t.Errorf("limit %d: got %+v, %v", limit, got, err)
		}
	}
}

func TestResetAfterTheTrustedRecordsIsUntrusted(t *testing.T) {
	r := NewRewinder()
	for i, want := range []int{0, 0, 1} {
		state := State{StateEpoch: int32(i / 2), StartOffset: int64(i)}
		record := encode(snapshotType, Key{Group: "jobs"}, &value{State: state})
		if err := r.Replay(int64(i), record, i == 0); err != nil || len(r.Untrusted()) != want {
			t.Errorf("record %d: %v, %v", i, r.Untrusted(), err)
		}
	}
}
