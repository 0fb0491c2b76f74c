package server

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A controller listener serves the admin APIs. Any other API closes the connection.
func TestControllerListener(t *testing.T) {
	s := startServer(t, "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"controller.listener.names=CONTROLLER")
	address := s.Addrs()["CONTROLLER"].String()
	dialController := func() *client {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return &client{t: t, conn: conn}
	}
	c := dialController()
	// The APIs of a Kafka 4.4 controller, except those between nodes.
	want := "[17 18 19 20 29 30 31 32 33 36 37 38 39 40 41 43 44 45 46 49 50 51 55 57 60 64 " +
		"80 81 94]"
	var keys []int16
	for _, k := range do(c, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		keys = append(keys, k.ApiKey)
	}
	if got := fmt.Sprint(keys); got != want {
		t.Errorf("serves %s, want %s", got, want)
	}
	cluster := kmsg.NewPtrDescribeClusterRequest()
	cluster.Version = 1
	cluster.EndpointType = endpointControllers
	resp := do(c, cluster)
	if resp.EndpointType != endpointControllers || resp.ControllerID != 1 ||
		len(resp.Brokers) != 1 ||
		fmt.Sprintf("%s:%d", resp.Brokers[0].Host, resp.Brokers[0].Port) != address {
		t.Errorf("%+v, want the controller at %s", resp, address)
	}
	cluster.EndpointType = endpointBrokers
	resp = do(c, cluster)
	if resp.ErrorMessage == nil || *resp.ErrorMessage != "The request was sent to an endpoint of "+
		"type CONTROLLER, but we wanted an endpoint of type BROKER" {
		t.Errorf("%+v", resp)
	}
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Version = 2
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{
		{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}
	described := do(c, quorum)
	l := described.Nodes[0].Listeners
	if len(l) != 1 || l[0].Name != "CONTROLLER" ||
		fmt.Sprintf("%s:%d", l[0].Host, l[0].Port) != address {
		t.Errorf("%+v, want the listener at %s", described.Nodes, address)
	}
	if got := c.alter(brokerResource, "", "log.retention.ms=7777"); got != "0 null" {
		t.Errorf("altering a config: %s", got)
	}
	c.send(kmsg.NewPtrMetadataRequest())
	c.expectClosedOrReset()
	produce := dialController()
	produce.send(produceRequest(9, "t", 0, -1, batch(t, 1, 10)))
	produce.expectClosedOrReset()
}
