package main

import (
	"maps"
	"strings"
	"testing"

	"oncelog/topology"
	"oncelog/topology/topologytest"
)

func TestTopTenFollowsTheCounts(t *testing.T) {
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		sentences := topology.Topic[string]("sentences")
		counts := map[string]int{}
		say := func(word string, n int) {
			d.Send(sentences, word, strings.Repeat(word+", ", n))
			counts[word] += n
		}
		expectAllBut := func(losers ...string) {
			d.Drain()
			if got := topologytest.Table[int](d, "counts"); !maps.Equal(got, counts) {
				t.Errorf("counts are %v, want %v", got, counts)
			}
			want := maps.Clone(counts)
			for _, word := range losers {
				delete(want, word)
			}
			if got := topologytest.Table[int](d, "top"); !maps.Equal(got, want) {
				t.Errorf("the top ten are %v, want %v", got, want)
			}
		}
		for i, word := range strings.Fields("a b c d e f g h i j k l") {
			say(word, i+1)
		}
		expectAllBut("a", "b")
		say("a", 2) // ties with c, and comes first in the alphabet
		expectAllBut("b", "c")
	})
}
