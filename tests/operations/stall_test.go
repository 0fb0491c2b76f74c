package operations

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// addOffsets sends AddOffsetsToTxn on a new connection, and then stays silent.
func addOffsets(t *testing.T, client *kgo.Client, addr, software, id, group string) net.Conn {
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID = &id
	init.TransactionTimeoutMillis = 60_000
	var producer *kmsg.InitProducerIDResponse
	testenv.Eventually(t, timeout, func() (err error) {
		producer, err = init.RequestWith(t.Context(), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(producer.ErrorCode)
	})
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	var response []byte
	for _, req := range []kmsg.Request{
		&kmsg.ApiVersionsRequest{
			Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "2.16.0",
		},
		&kmsg.AddOffsetsToTxnRequest{
			TransactionalID: id, Group: group,
			ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch,
		},
	} {
		_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		must(t, err)
		var size int32
		must(t, binary.Read(conn, binary.BigEndian, &size))
		response = make([]byte, size)
		_, err = io.ReadFull(conn, response)
		must(t, err)
	}
	var added kmsg.AddOffsetsToTxnResponse
	must(t, added.ReadFrom(response[4:]))
	must(t, kerr.ErrorForCode(added.ErrorCode))
	return conn
}

// wantOpen waits for longer than the broker would before it closes the connections.
func wantOpen(t *testing.T, why string, conns ...net.Conn) {
	t.Helper()
	for i, conn := range conns {
		conn.SetReadDeadline(time.Now().Add(3 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("%s, connection %d: %v", why, i, err)
		}
	}
}

// librdkafka looks for the group's new coordinator only when one of its connections changes.
func TestAStalledLibrdkafkaIsDisconnectedOnce(t *testing.T) {
	takeTurn(t)
	c, _ := startCluster(t, "transaction.state.log.num.partitions=1")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
	must(t, err)
	defer client.Close()
	coordinator := func(key string, kind int8) (id int32) {
		testenv.Eventually(t, timeout, func() error {
			req := kmsg.FindCoordinatorRequest{CoordinatorKey: key, CoordinatorType: kind}
			resp, err := req.RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			id = resp.NodeID
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		return id
	}
	transactions := c.Node(coordinator("a", 1))
	var group string
	for i := 0; group == "" || coordinator(group, 0) == transactions.ID(); i++ {
		group = fmt.Sprint("g", i)
	}
	add := func(software, id string) net.Conn {
		return addOffsets(t, client, transactions.Addr(), software, id, group)
	}
	stalled := add("confluent-kafka-python", "a")
	other := add("apache-kafka-java", "b")
	wantOpen(t, "before the coordinator has changed", stalled)
	c.Node(coordinator(group, 0)).Stop()
	for _, conn := range []net.Conn{stalled, add("librdkafka", "c")} {
		conn.SetReadDeadline(time.Now().Add(timeout))
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("after the coordinator has changed: %v", err)
		}
	}
	wantOpen(t, "a slow application, and another library", add("librdkafka", "a"), other)
}
