package compat

import (
	"fmt"
	"os"

	"oncelog/cluster"
	"oncelog/protocol"
)

func Example_cluster() {
	dir := must(os.MkdirTemp("", "compat"))
	id := protocol.NewUUID().String()
	defer os.RemoveAll(dir)
	c := must(cluster.Open(cluster.Options{NodeID: 1, Dir: dir, Config: settings(), Logger: quiet}))
	must(c.Register(ctx, cluster.Registration{BrokerID: 1, ClusterID: id}))
	c.CreateTopics(ctx, createOrders())
	check(c.Close())
	fmt.Println(must(cluster.HasMetadata(dir)), must(cluster.ReadImage(dir)).NumPartitions())
	// Output: true 2
}
