package cluster

import (
	"maps"
	"slices"
	"testing"
)

// withRacks returns a decider for the brokers 1 to len(racks). Each letter is the rack of one, and
// '-' stands for none.
func withRacks(t *testing.T, racks string, fenced ...int32) *decider {
	d := newCluster(t, int32(len(racks)), 0, 0)
	for i, b := range d.im.Brokers() {
		next := *b
		next.Fenced = slices.Contains(fenced, b.ID)
		if racks[i] != '-' {
			next.Rack = new(racks[i : i+1])
		}
		d.im = mustReplay(t, d.im, brokerRecord{broker: next})
	}
	return d
}

func replicaLists(t *testing.T, d *decider, start byte, n, factor int) (lists [][]int32) {
	partitions, err := d.placeRoundRobin([16]byte{3: start}, 0, n, factor)
	noError(t, err)
	for _, p := range partitions {
		lists = append(lists, p.Replicas)
	}
	return lists
}

// spread returns the difference between the highest and the lowest count of the keys.
func spread[K comparable](counts map[K]int, keys []K) int {
	var values []int
	for _, key := range keys {
		values = append(values, counts[key])
	}
	return slices.Max(values) - slices.Min(values)
}

// Each layout is tried with every replication factor. A rack gets a second replica of a partition
// only if no other rack could take it, and the brokers of a rack share its replicas.
func TestReplicasAreSpreadOverRacks(t *testing.T) {
	const partitions = 120
	for _, racks := range []string{"abc", "aab", "aaab", "aabbc", "aabbcc", "abbccc", "a--b"} {
		d := withRacks(t, racks)
		inRack := map[byte][]int32{}
		all := []int32(nil)
		for _, b := range d.im.Brokers() {
			inRack[racks[b.ID-1]] = append(inRack[racks[b.ID-1]], b.ID)
			all = append(all, b.ID)
		}
		for factor := 1; factor <= len(racks); factor++ {
			leads := map[int32]int{}
			holds := map[int32]int{}
			for _, replicas := range replicaLists(t, d, byte(factor), partitions, factor) {
				used := map[byte]int{}
				for _, id := range replicas {
					used[racks[id-1]]++
					holds[id]++
				}
				leads[replicas[0]]++
				most := slices.Max(slices.Collect(maps.Values(used)))
				for rack, ids := range inRack {
					if used[rack] < min(most-1, len(ids)) {
						t.Fatalf("racks %s: %v neglects rack %c", racks, replicas, rack)
					}
				}
				if len(slices.Compact(slices.Sorted(slices.Values(replicas)))) != factor {
					t.Fatalf("racks %s: replicas %v", racks, replicas)
				}
			}
			if spread(leads, all) > 0 {
				t.Errorf("racks %s, factor %d: partitions by leader are %v", racks, factor, leads)
			}
			for _, ids := range inRack {
				if spread(holds, ids) > 2 {
					t.Errorf("racks %s, factor %d: replicas by broker are %v", racks, factor, holds)
				}
			}
			if racks == "aabbcc" && spread(holds, all) > 2 {
				t.Errorf("equal racks, factor %d: replicas by broker are %v", factor, holds)
			}
		}
	}
}

// A placement outlasts an outage, so a rack counts even while its brokers are fenced.
func TestFencedBrokerFollowsOnlyForItsRack(t *testing.T) {
	for _, replicas := range replicaLists(t, withRacks(t, "aabbc", 2, 5), 0, 12, 3) {
		if replicas[2] != 5 || !slices.Contains(replicas, 1) {
			t.Errorf("replicas %v", replicas)
		}
	}
}

// The rotation is the same with no racks, with one shared rack, and with one rack per broker.
func TestPlacementWithoutSharedRacks(t *testing.T) {
	want := [][]int32{
		{2, 4, 5, 1, 3}, {4, 5, 1, 2, 3}, {5, 1, 2, 4, 3}, {1, 4, 5, 2, 3},
		{2, 5, 1, 4, 3}, {4, 1, 2, 5, 3}, {5, 2, 4, 1, 3}, {1, 5, 2, 4, 3},
	}
	for _, racks := range []string{"-----", "aaaaa", "abcde"} {
		d := withRacks(t, racks, 3)
		for factor := 1; factor <= 5; factor++ {
			for i, got := range replicaLists(t, d, 1, len(want), factor) {
				if !slices.Equal(got, want[i][:factor]) {
					t.Errorf("racks %s, partition %d: %v, want %v", racks, i, got, want[i][:factor])
				}
			}
		}
	}
}
