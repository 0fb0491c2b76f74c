package bucket

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/workload"
)

var churned = flag.Int("churned", 3, "how many backups TestBackupsUnderChurn makes and restores")

// Between two backups, a node fails or the replicas move. Each backup is then restored as a whole,
// and each topic of it is compared with a restore of that topic into the running cluster.
func TestBackupsUnderChurn(t *testing.T) {
	s := startSite(t, 3, defaultTaskInterval)
	c := startChain(s, 1+*churned/3) // each restore reads all records so far
	var taken [][2]time.Time
	for i := range *churned {
		topic := workload.ChainTopics()[i/2%len(workload.ChainTopics())]
		if i%2 == 0 {
			n := s.Nodes[i/2%3]
			n.Kill()
			n.Restart()
		} else {
			s.await(fmt.Sprintf("replicas %s %d --yes", topic, 2+i/8%2), 0)
		}
		awaitChain(t, c)
		since := time.Now()
		var b report.BucketStatus
		must(t, json.Unmarshal([]byte(s.await("backup now --json", 0)), &b))
		taken = append(taken, [2]time.Time{b.LastPoint, since})
	}
	c.Drain()
	c.Close()
	for i, p := range taken {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			at := bucket.FormatTime(p[0])
			whole := newSite(t, 1, "")
			whole.run("restore "+s.url+" --at "+at, 0)
			whole.Start()
			for _, topic := range workload.ChainTopics() {
				name := fmt.Sprint("copy-", i, "-", topic)
				s.restoreTopic(topic+" --as "+name+" --at "+at, 0)
				testenv.Eventually(t, timeout, func() error {
					got := s.records(name)
					want := whole.records(topic)
					if len(want) == 0 || !slices.Equal(got, want) {
						return fmt.Errorf("%s has %d records, want %d", name, len(got), len(want))
					}
					return nil
				})
				s.run("topic delete --yes "+name, 0)
			}
			fork := c.Fork(t.Context(), whole.Addrs())
			defer fork.Close()
			testenv.Eventually(t, timeout, func() error {
				return fork.Check(t.Context(), workload.Loss{From: p[1], To: time.Now()})
			})
		})
	}
}

// records returns the committed records of a topic with their offsets and times, sorted.
func (s *site) records(topic string) []string {
	out := strings.ReplaceAll(s.await("consume --json "+topic, 0), `"topic":"`+topic+`"`, "")
	return slices.Sorted(strings.Lines(out))
}
