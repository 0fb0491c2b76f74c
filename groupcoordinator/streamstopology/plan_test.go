package streamstopology

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// parse reads one subtopology a line: its id, then lists such as "source=a,b". An internal topic is
// name[:partitions], and a copartition group has positions such as "s0" and "r1".
func parse(text string) *Definition {
	d := new(Definition)
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		s := Subtopology{SubtopologyID: words[0]}
		for _, word := range words[1:] {
			key, value, _ := strings.Cut(word, "=")
			list := strings.Split(value, ",")
			switch key {
			case "source":
				s.SourceTopics = list
			case "regex":
				s.SourceTopicRegex = list
			case "sink":
				s.RepartitionSinkTopics = list
			case "repartition":
				s.RepartitionSourceTopics = parseTopics(list)
			case "changelog":
				s.StateChangelogTopics = parseTopics(list)
			case "copartition":
				var g CopartitionGroup
				for _, entry := range list {
					i, _ := strconv.Atoi(entry[1:])
					if entry[0] == 's' {
						g.SourceTopics = append(g.SourceTopics, int16(i))
					} else {
						g.RepartitionSourceTopics = append(g.RepartitionSourceTopics, int16(i))
					}
				}
				s.CopartitionGroups = append(s.CopartitionGroups, g)
			}
		}
		d.Subtopologies = append(d.Subtopologies, s)
	}
	return d
}

func parseTopics(list []string) (topics []kmsg.TopicInfo) {
	for _, entry := range list {
		name, count, _ := strings.Cut(entry, ":")
		n, _ := strconv.Atoi(count)
		topics = append(topics, kmsg.TopicInfo{Topic: name, NumPartitions: int32(n)})
	}
	return topics
}

// TestPlans plans topologies. The arguments of "plan" are the topics that exist.
func TestPlans(t *testing.T) {
	datadriven.RunTest(t, "testdata/plans", func(t *testing.T, d *datadriven.TestData) string {
		existing := map[string]int32{}
		for _, a := range d.CmdArgs {
			n, _ := strconv.Atoi(a.Vals[0])
			existing[a.Key] = int32(n)
		}
		topology := New(*parse(d.Input))
		isInternal := func(name string) bool { return strings.HasPrefix(name, "__") }
		for _, err := range []error{
			CheckNames(topology.Topics, isInternal), CheckSupported(&topology.Definition),
			topology.Err,
		} {
			if code, ok := errors.AsType[*kerr.Error](err); ok {
				return fmt.Sprintf("%s: %v", code.Message, err)
			}
		}
		p := topology.Plan(func(name string) int32 { return existing[name] })
		if p.Problem == nil {
			return fmt.Sprintf("tasks %v\npartitions %v", p.Tasks, p.Partitions)
		}
		out := fmt.Sprintf("status %d: %s\n", p.Problem.StatusCode, p.Problem.StatusDetail)
		for _, c := range p.Missing {
			out += fmt.Sprintf("create %s %dx%d\n", c.Topic, c.NumPartitions, c.ReplicationFactor)
		}
		return out
	})
}

// TestQueueEqualsRepeatedPasses compares repartitionCounts with its definition on random graphs.
func TestQueueEqualsRepeatedPasses(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	existing := func(name string) int32 { return int32(name[0] - '0') }
	for range 2000 {
		var text strings.Builder
		for i := range 1 + rng.IntN(7) {
			fmt.Fprintf(&text, "%d repartition=r%d,r%d sink=r%d,r%d", i,
				rng.IntN(8), rng.IntN(8), rng.IntN(8), rng.IntN(8))
			if rng.IntN(3) == 0 {
				fmt.Fprintf(&text, " source=%d", 1+rng.IntN(9))
			}
			text.WriteString("\n")
		}
		d := parse(text.String())
		want := map[string]int32{}
		for range d.Subtopologies {
			for _, s := range d.Subtopologies {
				var count int32
				for _, name := range s.SourceTopics {
					count = existing(name)
				}
				for _, r := range s.RepartitionSourceTopics {
					count = max(count, want[r.Topic])
				}
				for _, sink := range s.RepartitionSinkTopics {
					if want[sink] == 0 && count > 0 {
						want[sink] = count
					}
				}
			}
		}
		if got, _ := repartitionCounts(d, existing); !maps.Equal(got, want) {
			t.Fatalf("%sgot %v, want %v", text.String(), got, want)
		}
	}
}

// TestSizeIsLimited uses a chain in reverse order, which takes Kafka one pass per subtopology.
func TestSizeIsLimited(t *testing.T) {
	chain := func(n int) *Definition {
		var text strings.Builder
		for i := n - 1; i > 0; i-- {
			fmt.Fprintf(&text, "%d repartition=r%d sink=r%d\n", i, i, i+1)
		}
		return parse(text.String() + "0 source=t sink=r1")
	}
	if err := Check(chain(maxParts / 3)); err != nil {
		t.Error(err)
	}
	if err := Check(chain(maxParts/3 + 1)); !errors.Is(err, kerr.StreamsInvalidTopology) {
		t.Errorf("got %v", err)
	}
}

func TestEqualIgnoresOnlyTheOrderOfSubtopologies(t *testing.T) {
	topology := New(*parse("0 source=a,b\n1 source=c"))
	later := parse("0 source=a,b\n1 source=c")
	later.Epoch++
	if !topology.Equal(parse("1 source=c\n0 source=a,b")) || topology.Equal(later) ||
		topology.Equal(parse("0 source=b,a\n1 source=c")) {
		t.Error("wrong result")
	}
}

func encode(d *Definition) []byte {
	var w flex.Writer
	Write(&w, d)
	return w.Buf
}

func FuzzRead(f *testing.F) {
	oneSource, _ := hex.DecodeString("0000000002023002027401010101010000")
	f.Add(oneSource)
	f.Add(encode(parse("0 source=a sink=r\n" +
		"1 source=bb repartition=r:2 changelog=c copartition=s0,r0")))
	f.Fuzz(func(t *testing.T, value []byte) {
		r := &flex.Reader{Src: value}
		topology := Read(r)
		if r.Err != nil {
			return
		}
		r.Src = encode(&topology.Definition)
		if again := Read(r); r.Err != nil || !again.Equal(&topology.Definition) {
			t.Fatalf("%+v came back as %+v, %v", topology, again, r.Err)
		}
		if topology.Err == nil {
			topology.Plan(func(name string) int32 { return int32(len(name) % 3) })
		}
	})
}
