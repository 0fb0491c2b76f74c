package server

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

func clientsOf(t *testing.T, u User, filter string) []report.Client {
	t.Helper()
	synctest.Wait()
	resp, err := u.Request(t.Context(), -1,
		report.Query{Kind: report.KindClients, Name: filter}.Request())
	var got report.Clients
	if err == nil {
		err = report.Read(resp.(*kmsg.DescribeClusterResponse), &got)
	}
	if err != nil {
		t.Fatal(err)
	}
	return got.Clients
}

// wantProblems checks the problems of the only client that matches a filter.
func wantProblems(t *testing.T, u User, filter string, want ...string) report.Client {
	t.Helper()
	clients := clientsOf(t, u, filter)
	if len(clients) != 1 || len(clients[0].Problems) != len(want) {
		t.Fatalf("want one client with %d problems: %+v", len(want), clients)
	}
	var text string
	for _, p := range clients[0].Problems {
		line := fmt.Sprintln(p.Kind, p.API, codeName(p.Code), p.Operation, p.Topic, p.Count,
			"times", p.Offset, p.Bytes, p.Message)
		text += strings.Join(strings.Fields(line), " ") + "\n"
	}
	for _, line := range want {
		if !strings.Contains(text, line) {
			t.Errorf("no %q in:\n%s", line, text)
		}
	}
	return clients[0]
}

func TestClientsReportListsProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t)
		c := dial(t, s)
		u := s.As("", netip.Addr{})
		ask := func(req kmsg.Request) { c.receive(req, c.send(req)) }
		ask(&kmsg.ApiVersionsRequest{
			Version: 3, ClientSoftwareName: "lib", ClientSoftwareVersion: "1.2",
		})
		c.createTopic("t", 1, "max.message.bytes=1000")
		small := batch(t, 1, 500)
		large := batch(t, 1, 2000)
		c.produce("t", 0, small)
		ask(produceRequest(9, "t", 0, -1, large))
		ask(fetchRequest(12, "t", 7, 0))
		again := fetchRequest(12, "t", 0, 0)
		again.IsolationLevel = 1
		again.Topics[0].Partitions[0].PartitionMaxBytes = 100
		for range 10 {
			ask(again)
		}
		c.setQuota(1, "client-id=<default>", "producer_byte_rate", 1)
		c.send(produceRequest(9, "t", 0, 0, large)) // without acks, only the connection closes
		c.expectClosed()

		got := wantProblems(t, u, report.ByTopic+"t",
			fmt.Sprint("error Produce MESSAGE_TOO_LARGE t 2 times 0 ", len(large)),
			"error Fetch OFFSET_OUT_OF_RANGE t 1 times 7",
			fmt.Sprint("oversized Fetch 0 t 10 times 0 ", len(small)), "repeated Fetch 0 t 1 times",
			"throttled Produce")
		topic := got.Topics[0]
		if got.Library != "lib" || got.Version != "1.2" || got.Open != 0 || got.Closed != 1 ||
			got.Principal != "User:ANONYMOUS" || got.BytesIn < 4500 || got.BytesOut < 5000 ||
			topic.ProducedBytes != int64(len(small)+2*len(large)) || !topic.ReadCommitted ||
			topic.FetchedBytes != int64(10*len(small)) || got.Partitions[0].Served != 10 {
			t.Errorf("%+v", got)
		}
	})
}

func TestClientsReportMarksMetadataOnlyClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, "advertised.listeners=PLAINTEXT://far.example:9")
		for range 3 {
			c := dial(t, s)
			req := &kmsg.MetadataRequest{Version: 9}
			c.receive(req, c.send(req))
			c.conn.Close()
		}
		got := wantProblems(t, s.As("", netip.Addr{}), "")
		if !got.OnlyAsked() || got.MetadataOnly != 3 || got.Advertised[0] != "far.example:9" {
			t.Errorf("%+v", got)
		}
	})
}

func TestClientsReportListsFailedLoginsAndDenials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(securedCluster(t), "create.topics=t:1:3")...)
		c.requestAs("alice", 1, 9092, produceRequest(9, "t", 0, -1, batch(t, 1, 1)))
		plain, _ := c.dialer(0)(t.Context(), "tcp", "127.0.0.1:9092")
		go plain.Write([]byte("no handshake"))
		plain.Read(make([]byte, 100))
		plain.Close()

		bob := c.nodes[1].As("User:bob", netip.Addr{})
		wantProblems(t, bob, report.ByTopic+"t",
			"denied Produce TOPIC_AUTHORIZATION_FAILED WRITE t 1 times")
		refused := false
		for _, client := range clientsOf(t, bob, "") {
			if client.Principal == "" && client.Listener == "PLAINTEXT" {
				refused = strings.Contains(client.Problems[0].Message, "requires TLS")
			} else if client.IsNode != strings.HasPrefix(client.ID, "broker-") {
				t.Errorf("%+v", client)
			}
		}
		if !refused {
			t.Error("the failed login is missing")
		}

		describe := topicACL("User:carol", kmsg.ACLOperationDescribe, "kafka-cluster")
		describe.ResourceType = kmsg.ACLResourceTypeCluster
		c.requestAs("bob", 1, 9092, &kmsg.CreateACLsRequest{
			Version: 3, Creations: []kmsg.CreateACLsRequestCreation{describe},
		})
		carol := c.nodes[1].As("User:carol", netip.Addr{})
		for _, client := range clientsOf(t, carol, "") {
			if client.Principal == "User:alice" && len(client.Topics)+len(client.Problems) > 0 {
				t.Errorf("carol learns of a topic that she may not describe: %+v", client)
			}
		}
		if got := clientsOf(t, carol, report.ByTopic+"t"); len(got) > 0 {
			t.Errorf("carol selects by it: %+v", got)
		}
	})
}
