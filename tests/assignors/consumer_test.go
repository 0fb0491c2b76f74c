package assignors

import (
	"fmt"
	"hash/crc32"
	"testing"

	"oncelog/internal/testenv"
)

const consumerGroups = 10_000

// A line of the corpus is the CRC of all of Kafka's results for a group.
func TestConsumerAssignorsGiveKafkasResult(t *testing.T) {
	if r := startRecorder(t); r != nil {
		var lines []string
		for seed := range consumerGroups {
			lines = append(lines, record(t, r, seed))
		}
		writeCorpus(t, "consumer", lines)
	}
	all := 0
	for seed, line := range readCorpus(t, "consumer", consumerGroups) {
		if (testenv.Race || !testenv.Exhaustive()) && seed%11 != 0 {
			continue
		}
		g := newGroup(seed)
		digest := crc32.NewIEEE()
		for _, in := range g.history() {
			targets := g.assign(in)
			digest.Write(g.owners(targets))
			g.adopt(targets)
			all++
		}
		if fmt.Sprintf("%08x", digest.Sum32()) != line {
			t.Errorf("seed %d (%s): not Kafka's results", seed, g.assignor)
		}
	}
	t.Logf("%d assignments", all)
}

func record(t *testing.T, r *recorder, seed int) string {
	r.reset()
	g, clients := watchedGroup(t, seed, r)
	digest := crc32.NewIEEE()
	for range g.history() {
		digest.Write(g.owners(clients[0].targets()))
	}
	return fmt.Sprintf("%08x", digest.Sum32())
}
