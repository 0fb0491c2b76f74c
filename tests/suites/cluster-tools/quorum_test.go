//go:build interop

package clustertools

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"oncelog/tests/brokertest"
)

// The node that remains is not the first one.
func TestOneNodeBecomesThreeAndOneAgain(t *testing.T) {
	c := newCluster(t, 1)
	first := c.Node(1)
	heir := c.Add("broker,controller")
	first.Bootstrap(first)
	c.format(first, "--standalone")
	first.Restart()
	c.startLoad()
	third := c.Add("broker,controller") // a new client gives up after two stopped nodes
	c.step("start two more nodes", func() {
		c.format(heir, "--no-initial-controllers")
		c.format(third, "--no-initial-controllers")
		c.Start()
		c.wantLines(c.kafka("metadata-quorum", "describe", "--replication"),
			`1\s.*Leader`, `2\s.*Observer`, `3\s.*Observer`)
	})
	c.step("add their votes", func() {
		c.addController(heir)
		c.addController(third)
		c.wantVoters(first, heir, third)
	})
	c.step("raise every factor to 3", func() {
		p := c.plan(onAllNodes)
		c.move(p)
		c.verify(p)
		c.compareReplicas()
	})
	c.step("move everything to node 2", func() {
		c.move(c.plan(func([]int32) []int32 { return []int32{2} }))
	})
	c.step("remove the votes, first that of the controller", func() {
		c.removeController(first)
		c.removeController(third)
		c.wantVoters(heir)
	})
	c.step("stop and unregister the nodes", func() {
		for _, n := range []*brokertest.Node{first, third} {
			n.Stop()
			out, err := c.exec("../kafka/tool", "cluster", "unregister", c.bootstrap(),
				"--id", fmt.Sprint(n.ID()))
			c.must(err)
			c.wantLines(out, `Broker \d is no longer registered`)
		}
		c.wantLines(c.kafka("metadata-quorum", "describe", "--status"), `CurrentObservers: +\[\]`)
	})
	c.step("restart the last node", func() {
		heir.Stop()
		heir.Restart()
	})
	c.load.Finish(t)
	t.Log(c.load.Summary())
}

func TestStaticQuorumBecomesDynamic(t *testing.T) {
	c := newCluster(t, 3)
	c.Start()
	c.startLoad()
	c.step("raise every factor to 3", func() { c.move(c.plan(onAllNodes)) })
	controller := c.Add("controller")
	c.step("start a controller, which a static quorum does not add", func() {
		c.format(controller, "--no-initial-controllers")
		controller.Restart()
		out, _ := c.tryKafka("metadata-quorum", "--command-config", controller.WriteConfig(),
			"add-controller")
		c.wantLines(out, ".*the kraft.version feature is 0")
	})
	c.step("upgrade kraft.version", func() {
		c.wantLines(c.kafka("features", "upgrade", "--feature", "kraft.version=1"),
			"kraft.version was upgraded to 1")
		c.wantLines(c.kafka("features", "describe"),
			`Feature: kraft.version\s.*FinalizedVersionLevel: 1`)
		c.wantVoters(c.Nodes[:3]...)
	})
	var voters []*brokertest.Node
	c.step("swap the active controller for the new one", func() {
		c.addController(controller)
		leader := c.leader()
		c.removeController(leader, "--unregister")
		for _, n := range c.Nodes {
			if n != leader {
				voters = append(voters, n)
			}
		}
		c.wantVoters(voters...)
		out, err := c.exec("../kafka/tool", "metadata-quorum",
			"--bootstrap-controller", controller.ControllerAddr(), "describe", "--replication")
		c.must(err)
		c.wantLines(out, fmt.Sprintf(`%d\s.*Observer`, leader.ID()))
	})
	for _, n := range c.Nodes {
		c.step(fmt.Sprint("restart node ", n.ID(), " without the list of voters"), func() {
			n.Stop()
			n.Bootstrap(voters...)
			n.Restart()
			c.awaitHealthy()
		})
	}
	c.finish()
}

func (c *cluster) format(n *brokertest.Node, flag string) {
	c.t.Helper()
	id := "7Hq2vXkTQ1eYb0sLr3mWdg"
	if n.ID() > 1 {
		id = c.property(c.Node(1), "cluster.id")
	}
	_, err := c.exec(brokertest.Binary(c.t), "kafka-storage", "format", "-t", id,
		"-c", n.WriteConfig(), flag)
	c.must(err)
}

// property returns a value of a node's meta.properties.
func (c *cluster) property(n *brokertest.Node, key string) string {
	c.t.Helper()
	data, err := os.ReadFile(filepath.Join(n.Dir(), "meta.properties"))
	c.must(err)
	return string(regexp.MustCompile(key + "=(.*)").FindSubmatch(data)[1])
}

func (c *cluster) addController(n *brokertest.Node) {
	c.t.Helper()
	c.wantLines(c.kafka("metadata-quorum", "--command-config", n.WriteConfig(), "add-controller"),
		fmt.Sprintf("Added controller %d with directory id %s and endpoints: CONTROLLER://%s",
			n.ID(), c.property(n, "directory.id"), n.ControllerAddr()))
}

func (c *cluster) removeController(n *brokertest.Node, flags ...string) {
	c.t.Helper()
	args := append([]string{
		"remove-controller", "-i", fmt.Sprint(n.ID()),
		"--controller-directory-id=" + c.property(n, "directory.id"),
	}, flags...)
	c.wantLines(c.kafka("metadata-quorum", args...),
		fmt.Sprint("Removed KRaft controller ", n.ID()))
}

// wantVoters fails the test unless the tool lists these voters, with their disks and addresses.
func (c *cluster) wantVoters(nodes ...*brokertest.Node) {
	c.t.Helper()
	list := ""
	for _, n := range nodes {
		list += fmt.Sprintf(`, {"id": %d, "directoryId": "%s", "endpoints": ["CONTROLLER://%s"]}`,
			n.ID(), c.property(n, "directory.id"), n.ControllerAddr())
	}
	c.wantLines(c.kafka("metadata-quorum", "describe", "--status"),
		"CurrentVoters: +"+regexp.QuoteMeta("["+list[2:]+"]"))
}

// leader returns the active controller.
func (c *cluster) leader() *brokertest.Node {
	c.t.Helper()
	out, err := c.exec(brokertest.Binary(c.t), "kafka-metadata-quorum", c.bootstrap(),
		"describe", "--status")
	c.must(err)
	id, _ := strconv.Atoi(regexp.MustCompile(`LeaderId: +(\d+)`).FindStringSubmatch(out)[1])
	return c.Node(int32(id))
}

func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.await(func() error {
		_, err := c.exec(brokertest.Binary(c.t), "cluster", c.bootstrap())
		return err
	})
}
