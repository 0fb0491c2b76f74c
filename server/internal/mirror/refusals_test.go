package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRefusalNamesEveryLossThatItsFlagAccepts(t *testing.T) {
	f := &forcing{
		ledger: &ledger{Sample: new(sample), Cut: &consistentPoint{Aborted: 1}},
		memory: &memory{TwoPhase: true}, deleting: notes{{Text: "a disk is full"}},
	}
	_, err := f.decide(nil)
	for _, want := range []string{"a disk is full", "would abort 1 open transaction"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v lacks %q", err, want)
		}
	}
}

func TestPartitionOfALostDirectoryIsNotBlamedOnItsNode(t *testing.T) {
	f := &forcing{memory: new(memory)}
	waiting := f.unsettled([]copyState{{topic: "orders", lacksDirectory: true}})
	if len(waiting) != 1 || !strings.Contains(waiting[0].Text, "log directory") {
		t.Error(waiting)
	}
}

func TestPromotionGuardsATrimThatOnlyItsLastPollKnows(t *testing.T) {
	copies := []copyState{
		{key: key{"polled", 0}, state: &state{Kept: time.Now(), Start: 2}},
		{key: key{"pending", 0}, state: new(state)},
		{key: key{"remembered", 0}, state: &state{Start: 3}},
		{key: key{"untouched", 0}, state: new(state)},
	}
	got := earlyTrims{"remembered": {Kept: time.Now()}}.guarded(copies,
		[]position{{key{"pending", 0}, 1}}, time.Hour)
	if fmt.Sprint(got) != "map[pending:[1] polled:[2] remembered:[3]]" {
		t.Error(got)
	}
}

func TestReplacedTopicThatIsKeptOnlyInPartIsNamed(t *testing.T) {
	polled := &nodeStates{nodes: map[int32]*answer{
		1: {Aside: []string{"part", "whole"}, Dropped: []string{"part"}},
	}}
	restarted := &nodeStates{nodes: map[int32]*answer{1: {Aside: []string{"part", "whole"}}}}
	for id, want := range map[string]bool{"part": true, "whole": false} {
		stored := polled.withDropped(map[string]deletion{id: {}})[id]
		for _, text := range []string{
			polled.filesOf(id, deletion{}, time.Hour), restarted.filesOf(id, stored, time.Hour),
		} {
			if strings.Contains(text, "room") != want {
				t.Errorf("%s: %s", id, text)
			}
		}
	}
}
