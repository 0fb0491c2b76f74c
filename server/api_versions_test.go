package server

import (
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
)

// table and apis describe the APIs. Their handlers are not wired.
var (
	table = new(handlers).apiTable()
	apis  = slices.Collect(table.all)
)

func TestRowsAreAtTheKeyOfTheirRequest(t *testing.T) {
	for key, a := range table {
		if a != nil && int(a.key) != key {
			t.Errorf("row %d handles %s (%d)", key, kmsg.NameForKey(a.key), a.key)
		}
	}
}

func apiVersions(version int16) *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = version
	req.ClientSoftwareName = "test"
	req.ClientSoftwareVersion = "1.0"
	return req
}

// ApiVersions lists the table in key order, and Produce from v0 for librdkafka.
func TestApiVersionsListsTheTable(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	for version := range int16(6) {
		resp := do(c, apiVersions(version))
		if resp.ErrorCode != 0 || len(resp.ApiKeys) != len(apis)-2 { // without telemetry
			t.Fatalf("v%d: error %d, %d keys", version, resp.ErrorCode, len(resp.ApiKeys))
		}
		for i, k := range resp.ApiKeys {
			if i > 0 && k.ApiKey <= resp.ApiKeys[i-1].ApiKey {
				t.Errorf("key %d follows %d", k.ApiKey, resp.ApiKeys[i-1].ApiKey)
			}
			row := table.lookup(k.ApiKey)
			if k.MaxVersion != row.max || k.MinVersion != row.min && k.ApiKey != 0 ||
				k.ApiKey == 0 && k.MinVersion != 0 {
				t.Errorf("key %d: %d to %d", k.ApiKey, k.MinVersion, k.MaxVersion)
			}
		}
		if version < 3 {
			continue
		}
		names := map[string]int16{}
		for _, f := range resp.SupportedFeatures {
			names[f.Name] = f.MaxVersion
		}
		want := map[string]int16{"metadata.version": 33}
		if version >= 4 { // earlier clients cannot read a range that starts at 0
			want[cluster.ELRVersion] = 1
			want[cluster.KRaftVersion] = 1
			for _, f := range cluster.Features() {
				want[f.Name] = f.Max
			}
		}
		if !maps.Equal(names, want) || names["metadata.version"] != 33 {
			t.Errorf("v%d supports %v", version, names)
		}
		finalized := map[string]int16{}
		for _, f := range resp.FinalizedFeatures {
			finalized[f.Name] = f.MaxVersionLevel
		}
		if finalized["metadata.version"] != 33 || finalized["transaction.version"] != 2 ||
			resp.FinalizedFeaturesEpoch < 0 {
			t.Errorf("v%d: finalized %v at %d", version, finalized, resp.FinalizedFeaturesEpoch)
		}
	}
}

func TestApiVersionsMatchKafka(t *testing.T) {
	var want, got []string
	for _, k := range kafkaAPIs {
		switch {
		case k[0] == 71 || k[0] == 72: // listed only with a subscription
		case k[0] == 0:
			want = append(want, "Produce 0 13\n")
		default:
			want = append(want, fmt.Sprintln(kmsg.NameForKey(k[0]), k[1], k[2]))
		}
	}
	for _, k := range do(dial(t, startServer(t)), apiVersions(4)).ApiKeys {
		got = append(got, fmt.Sprintln(kmsg.NameForKey(k.ApiKey), k.MinVersion, k.MaxVersion))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// An unsupported version gets a v0 response and keeps the connection open.
func TestApiVersionsWithUnsupportedVersion(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	for _, version := range []uint16{6, 99, 0x7fff, 0xffff} {
		c.write([]byte{
			0, 0, 0, 13, 0, 18, byte(version >> 8), byte(version), 0, 0, 0, 9, 0, 1, 'x', 0, 0,
		})
		correlation, body := c.frame()
		got := hex.EncodeToString(body)
		if correlation != 9 || got != "0023"+"00000001"+"0012"+"0000"+"0005" {
			t.Errorf("v%d: %d %s", version, correlation, got)
		}
	}
	if resp := do(c, apiVersions(3)); resp.ErrorCode != 0 {
		t.Errorf("error %d", resp.ErrorCode)
	}
}

func TestApiVersionsValidatesClient(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	invalid := kerr.InvalidRequest.Code
	for _, row := range []struct {
		name, version string
		want          int16
	}{
		{"apache-kafka-java", "4.4.0", 0}, {"x", "1", 0}, {"a.b-c", "v-1", 0},
		{"", "1", invalid}, {"x", "", invalid}, {"a b", "1", invalid},
		{"a_b", "1", invalid}, {"-a", "1", invalid},
		{"a", "1.", invalid}, {"é", "1", invalid},
	} {
		req := apiVersions(3)
		req.ClientSoftwareName = row.name
		req.ClientSoftwareVersion = row.version
		resp := do(c, req)
		if resp.ErrorCode != row.want || row.want != 0 && len(resp.ApiKeys) > 0 {
			t.Errorf("%q %q: error %d, %d keys",
				row.name, row.version, resp.ErrorCode, len(resp.ApiKeys))
		}
	}
	own := s.node.Image().ClusterID
	other := "other"
	for _, row := range []struct {
		cluster *string
		node    int32
		want    *kerr.Error
	}{
		{nil, -1, nil}, {&own, 1, nil}, {&own, 2, kerr.RebootstrapRequired},
		{&other, 1, kerr.RebootstrapRequired},
		{&own, -1, kerr.InvalidRequest}, {nil, 1, kerr.InvalidRequest},
	} {
		req := apiVersions(5)
		req.ClusterID = row.cluster
		req.NodeID = row.node
		want := int16(0)
		if row.want != nil {
			want = row.want.Code
		}
		if resp := do(c, req); resp.ErrorCode != want {
			t.Errorf("cluster %v, node %d: error %d, want %d",
				row.cluster, row.node, resp.ErrorCode, want)
		}
	}
}

// Metadata returns the address that the client connected to, unless another one is advertised.
func TestEndpointDefaultsToLocalAddress(t *testing.T) {
	metadata := func(c *client) kmsg.MetadataResponseBroker {
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 12
		req.Topics = []kmsg.MetadataRequestTopic{}
		return do(c, req).Brokers[0]
	}
	s := startServer(t, "listeners=PLAINTEXT://0.0.0.0:0")
	_, port := network.SplitAddr(s.Addrs()["PLAINTEXT"])
	conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if b := metadata(&client{t: t, conn: conn}); b.Host != "127.0.0.1" || b.Port != port {
		t.Errorf("got %s:%d, the client reached 127.0.0.1:%d", b.Host, b.Port, port)
	}
	s = startServer(t, "advertised.listeners=PLAINTEXT://broker.example:7777")
	if b := metadata(dial(t, s)); b.Host != "broker.example" || b.Port != 7777 {
		t.Errorf("got %s:%d", b.Host, b.Port)
	}
}
