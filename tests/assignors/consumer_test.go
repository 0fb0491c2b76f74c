package assignors

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"oncelog/groupcoordinator/assignor"
	"oncelog/tests/brokertest"
)

const consumerGroups = 10_000

// A line of the corpus is the CRC of all of Kafka's results for a group, then STEP:PARTITION:OWNER
// wherever Kafka chose otherwise than we do. That is allowed only where its result is no function
// of the input, and must leave each member its number of partitions.
func TestConsumerAssignorsGiveKafkasResult(t *testing.T) {
	if r := startRecorder(t); r != nil {
		var lines []string
		for seed := range consumerGroups {
			lines = append(lines, record(t, r, seed))
		}
		writeCorpus(t, "consumer", lines)
	}
	var all, open, other int
	for seed, line := range readCorpus(t, "consumer", consumerGroups) {
		if brokertest.Race && seed%11 != 0 {
			continue
		}
		g, digest, words := newGroup(seed), crc32.NewIEEE(), strings.Fields(line)
		choices := map[int][][2]int{}
		for _, word := range words[1:] {
			var step, partition, owner int
			_, err := fmt.Sscanf(word, "%d:%d:%d", &step, &partition, &owner)
			must(t, err)
			choices[step] = append(choices[step], [2]int{partition, owner})
		}
		for step, in := range g.history() {
			targets := g.assign(in)
			owners := g.owners(targets)
			all++
			if g.dependsOnHistory(in) {
				open++
			} else if choices[step] != nil {
				t.Errorf("seed %d, step %d: not Kafka's result", seed, step)
			}
			if choices[step] != nil {
				other++
				ours := slices.Sorted(slices.Values(owners))
				for _, choice := range choices[step] {
					owners[choice[0]] = byte(choice[1])
				}
				if !bytes.Equal(ours, slices.Sorted(slices.Values(owners))) {
					t.Errorf("seed %d, step %d: not Kafka's numbers of partitions", seed, step)
				}
				targets = g.targets(owners)
			}
			digest.Write(owners)
			g.adopt(targets)
		}
		if fmt.Sprintf("%08x", digest.Sum32()) != words[0] {
			t.Fatalf("seed %d (%s): not Kafka's results", seed, g.assignor)
		}
	}
	t.Logf("%d assignments; %d depend on Kafka's history, and %d of those differ", all, open, other)
}

func record(t *testing.T, r *recorder, seed int) string {
	r.reset()
	g, clients := watchedGroup(t, seed, r)
	digest, choices := crc32.NewIEEE(), ""
	for step, in := range g.history() {
		targets := clients[0].targets()
		ours, kafkas := g.owners(g.assign(in)), g.owners(targets)
		for partition, owner := range kafkas {
			if owner != ours[partition] {
				choices += fmt.Sprintf(" %d:%d:%d", step, partition, owner)
			}
		}
		digest.Write(kafkas)
		g.adopt(targets)
	}
	return fmt.Sprintf("%08x%s", digest.Sum32(), choices)
}

// dependsOnHistory reports whether in is one of the cases that package assignor's documentation
// leaves open. They all need uniform and equal subscriptions.
func (g *group) dependsOnHistory(in assignor.Group) bool {
	if g.assignor != "uniform" || !in.Homogeneous {
		return false
	}
	subscribed, names := in.Members[0].Topics, len(g.members[0].topics)
	table, total := buckets(4*names/3+1), 0
	if table != buckets(4*len(subscribed)/3+1) {
		return true // missing topics have made a table larger
	}
	var both []uint32
	for _, id := range subscribed {
		total += int(in.Topics[id].Partitions)
		name := uint32(0)
		for _, c := range in.Topics[id].Name {
			name = 31*name + uint32(c)
		}
		both = append(both, idBucket(id, table)*table+(name^name>>16)%table)
	}
	if repeats(both) {
		return true
	}
	each := total / len(in.Members)
	return slices.ContainsFunc(in.Members, func(m assignor.Member) bool {
		held, collision := 0, false
		var topics []uint32
		for id := range m.Assignment {
			if !slices.Contains(subscribed, id) {
				continue
			}
			held += len(m.Assignment[id])
			topics = append(topics, idBucket(id, buckets((4*len(m.Assignment)+2)/3)))
			var partitions []uint32
			for _, p := range m.Assignment[id] {
				partitions = append(partitions, uint32(p)%buckets(4*len(m.Assignment[id])/3+1))
			}
			collision = collision || repeats(partitions)
		}
		return held > each && (collision || repeats(topics))
	})
}

func buckets(least int) uint32 {
	n := uint32(16)
	for int(n) < least {
		n *= 2
	}
	return n
}

func idBucket(id assignor.TopicID, buckets uint32) (hash uint32) {
	for word := range slices.Chunk(id[:], 4) {
		hash ^= binary.BigEndian.Uint32(word)
	}
	return (hash ^ hash>>16) % buckets
}

func repeats(s []uint32) bool {
	slices.Sort(s)
	return len(slices.Compact(s)) < len(s)
}
