package operations

import (
	"os"
	"path/filepath"
	"testing"

	"oncelog/protocol"
)

func TestVerifyFindsAndRepairsAnOddReplica(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	o.run("kafka-topics --create --topic keys --replica-assignment 3:1:2 "+
		"--config cleanup.policy=compact", 0)
	_, err := o.try("kafka-console-producer --topic keys --reader-property parse.key=true",
		"k\tright\n", 0)
	must(t, err)
	o.run("cluster verify", 0, "Partitions: 4 equal, 0 different")
	o.run("cluster verify nope", 1, `there is no topic "nope"`)

	// Another value with a valid checksum is a difference that no single node can find.
	odd := c.Node(3)
	odd.Stop()
	name := filepath.Join(odd.Dir(), "keys-0", "00000000000000000000.log")
	h := protocol.Batch(readFile(t, name)).Header()
	wrong, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: h.BaseTimestamp, ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch,
		BaseSequence: h.BaseSequence, LeaderEpoch: h.LeaderEpoch,
	}, []protocol.Record{{Key: []byte("k"), Value: []byte("wrong")}})
	must(t, err)
	must(t, os.WriteFile(name, wrong, 0o644))
	odd.Restart()
	o.awaitHealthy()
	o.run("cluster verify keys", 1, `keys-0 has 1 difference:\n +key "k": the value of offset 0`,
		"Only node 3 differs")
	o.run("cluster verify keys --repair", 1, "Node 3 copies it again")
	o.await("cluster verify", 0, "Partitions: 4 equal, 0 different")
}

func TestClusterAndDoctorNameASuspect(t *testing.T) {
	t.Parallel() // mostly waits for timeouts
	c, _ := startCluster(t)
	o := connect(t, c.Addrs()[1:]...)
	c.Node(1).Pause()
	defer c.Node(1).Resume()
	const evidence = `node 2 gets no answer from its controller\s+port`
	o.await("cluster", 1, "Node 1 is suspect: "+evidence)
	o.run("doctor", 1, `The node is suspect: node 2`)
	o.await("cluster verify", 1, "orders-0 was not compared in full: node 1 is not in sync")
}
