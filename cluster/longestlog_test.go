package cluster

import (
	"slices"
	"testing"
)

func at(epoch int32, offset int64) LogEnd { return LogEnd{Epoch: epoch, Offset: offset} }

// A log that retention has emptied has no last epoch, but all offsets below its end are committed.
func TestLongestLogWinsInAnyOrder(t *testing.T) {
	for _, ends := range [][]LogEnd{ // the winner first
		{at(-1, 25), at(2, 24)},
		{at(2, 26), at(-1, 25)},
		{at(2, 25), at(-1, 25)},
		{at(2, 24), at(1, 25)},
		{at(-1, 0), at(-1, -1)},
		{at(-1, 25), at(1, 26), at(2, 24)}, // emptied, diverged, cut
	} {
		want := ends[0]
		for range ends {
			ends = append(ends[1:], ends[0])
			for range 2 {
				slices.Reverse(ends)
				if ends[longest(ends)] != want {
					t.Errorf("%v wins among %v, want %v", ends[longest(ends)], ends, want)
				}
			}
		}
	}
	if i := longest([]LogEnd{at(-1, -1)}); i != -1 {
		t.Errorf("an offline log has the index %d", i)
	}
}

// Broker 1 has the original replica, and broker 2 one that is being added.
func TestAddedReplicaWinsOnlyBesideAnOriginal(t *testing.T) {
	for _, tt := range []struct {
		original   LogEnd
		registered bool
		want       int32
	}{
		{at(3, 20), true, 1},
		{at(3, 5), true, 2},
		{at(-1, -1), true, noLeader},
		{at(-1, -1), false, 2},
	} {
		d := decider{im: new(Image), sessions: &sessions{byBroker: map[int32]*session{}}}
		for id, end := range map[int32]LogEnd{1: tt.original, 2: at(3, 10)} {
			b := &Broker{ID: id}
			if id == 2 || tt.registered {
				d.im.brokers = withBroker(d.im.brokers, id, b)
				d.sessions.of(b).logs.ends = map[partitionID]logReport{{}: {end: end}}
			}
		}
		p := &Partition{Replicas: []int32{1, 2}, Adding: []int32{2}, Leader: noLeader}
		c := contest{entrants: p.Replicas, sources: p.original()}
		if got := d.elector().longestLog(partitionID{}, p, changeRequest{}, c); got != tt.want {
			t.Errorf("%+v: elected %d", tt, got)
		}
	}
}

func TestContestWaitsForAReplicaThatCannotBeRead(t *testing.T) {
	for _, unreadable := range []int32{1, 2} {
		d := decider{im: new(Image), sessions: &sessions{byBroker: map[int32]*session{}}}
		p := &Partition{
			Replicas: []int32{1, 2}, Directories: [][16]byte{{}, ContestedDirectory},
			Leader: noLeader,
		}
		for _, id := range p.Replicas {
			end := at(3, 10)
			if id == unreadable {
				end = at(-1, UnknownOffset)
			}
			b := &Broker{ID: id}
			d.im.brokers = withBroker(d.im.brokers, id, b)
			d.sessions.of(b).logs.ends = map[partitionID]logReport{{}: {end: end}}
		}
		if d.elector().settleContest(partitionID{}, p, anyLeader) != nil {
			t.Errorf("the contest has ended without replica %d", unreadable)
		}
		if d.elector().settleContest(partitionID{}, p, uncleanLeader) == nil {
			t.Errorf("an operator's election waits for replica %d", unreadable)
		}
	}
}
