package mirror

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

func TestLostLogDirectoryCostsOnlyItsOwnPartitions(t *testing.T) {
	source := startOncelog(t, 1)
	topics := []string{"a", "b", "c", "d"}
	source.createTopics(1, topics...)
	for _, topic := range topics {
		source.run("produce "+topic+" <old", 0)
	}
	mirror := newOncelog(t, 1, mirrorOf(t, source.clients()))
	node := mirror.cluster.Nodes[0]
	second := node.Dir() + "2"
	node.Set("log.dirs=" + node.Dir() + "," + second)
	mirror.cluster.Start()
	mirror.awaitCut(len(topics))
	mirror.awaitCutAfter(time.Now())
	source.killAll()
	node.Stop()
	unmounted := second + ".unmounted"
	must(t, os.Rename(second, unmounted))

	node.Restart()
	const consent = "accept-lost-directory"
	node.WaitLog(consent)
	const force = "mirror promote --force --keep-all --accept-loss"
	mirror.await(force+" --timeout 1ms", 1, "give it up as its node's log says")
	node.Stop()
	must(t, os.WriteFile(filepath.Join(second, consent), nil, 0o600))
	node.Restart()
	mirror.await("mirror promote --force --keep-all", 1, "lacks 2 offsets, in 2 partitions")
	mirror.run(force, 0)

	for _, topic := range topics {
		mirror.run("produce "+topic+" <new", 0)
	}

	// A disk that returns changes no partition, even in its successor's place. Its files stay.
	node.Stop()
	node.Set("log.dirs=" + node.Dir() + "," + unmounted)
	node.Restart()
	node.AllowErrors()
	node.WaitLog("was given up")
	mirror.await("cluster", 1, "troubleshooting.md#a-partition-is-offline")
	node.Stop()
	_, err := brokertest.Command{
		Line: "repair", Args: []string{"--config", node.WriteConfig()}, Timeout: timeout,
	}.Try(t, 1, "was given up")
	must(t, err)
	node.Set("log.dirs=" + node.Dir() + "," + second + "," + unmounted)
	node.Restart()
	node.AllowErrors()
	for _, topic := range topics {
		want := "^old\nnew\n"
		if kept, _ := filepath.Glob(filepath.Join(unmounted, topic+"-0", "*.log")); kept != nil {
			want = "^new\n"
		}
		mirror.run("consume "+topic, 0, want)
	}
}
