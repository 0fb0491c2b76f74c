package server

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// write appends a record with acks=all at the leader that the newest image names.
func (c *testCluster) write(topic string, index int32) error {
	leader := c.partition(topic, index).Leader
	if leader < 0 {
		return kerr.LeaderNotAvailable
	}
	return c.writeAt(leader, topic, index)
}

// writeAt appends a record with acks=all at a node, and waits briefly for the answer.
func (c *testCluster) writeAt(id int32, topic string, index int32) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 50*time.Millisecond)
	defer cancel()
	client := protocol.NewClient(c.client(id).conn, "test")
	defer client.Close()
	resp, err := produceRequest(9, topic, index, -1, batch(c.t, 1, 10)).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// staleNames returns a route on which the name of each first host leads to the second.
func staleNames(hosts ...string) func(int32, string) string {
	replacer := strings.NewReplacer(hosts...)
	return func(_ int32, address string) string { return replacer.Replace(address) }
}

func TestConnectionToTheWrongNodeIsDialedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "replica.lag.time.max.ms=2000")
		c.reroute(staleNames("127.0.0.1:9092", "127.0.0.3:9092"))
		c.createTopic("t", [][]int32{{1, 2}}, "min.insync.replicas=2")
		ask := func() error {
			_, err := c.nodes[2].RequestAt(t.Context(), 1, kmsg.NewPtrMetadataRequest())
			return err
		}
		if ask() == nil {
			t.Error("node 3 has answered a request for node 1")
		}
		c.expectLog(2, "another node or cluster answers at the address of a node")
		time.Sleep(5 * time.Second)
		c.reroute(nil)
		if err := ask(); err != nil {
			t.Error(err)
		}
		c.await("a write", func() bool { return c.write("t", 0) == nil })
	})
}

func TestNodeWaitsWhileNamesAreStaleAtItsStart(t *testing.T) {
	for name, hosts := range map[string][]string{
		"own":   {"127.0.0.1:", "127.0.0.3:"},
		"peers": {"127.0.0.2:", "127.0.0.3:", "127.0.0.3:", "127.0.0.2:"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				c.stop(1)
				stale := staleNames(hosts...)
				c.reroute(func(from int32, address string) string {
					if from == 1 {
						return stale(from, address)
					}
					return address
				})
				started := c.launch(1)
				time.Sleep(20 * time.Second)
				c.expectLog(1, "answers at the address of voter")
				c.reroute(nil)
				if err := <-started; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
