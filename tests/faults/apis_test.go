package faults

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/testbroker"
)

// injected is an error that the broker never returns by itself.
var injected = &kerr.Error{Message: "INJECTED", Code: 999}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func dial(t testing.TB, addr, clientID string) *protocol.Client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	c := protocol.NewClient(conn, clientID)
	t.Cleanup(func() { c.Close() })
	return c
}

func ask[R kmsg.Response](t testing.TB, c *protocol.Client, req kmsg.Request) R {
	t.Helper()
	resp, err := c.Request(t.Context(), req)
	must(t, err)
	return resp.(R)
}

// A fixture is a broker with the topics a and b.
type fixture struct {
	*testbroker.Broker
	client *protocol.Client
	ids    map[string][16]byte
}

func newFixture(t *testing.T) *fixture {
	b := testbroker.New(t, testbroker.Topic("a", 1), testbroker.Topic("b", 1))
	f := &fixture{b, dial(t, b.Addr(), "test"), map[string][16]byte{}}
	all := &kmsg.MetadataRequest{Version: 12}
	for _, topic := range ask[*kmsg.MetadataResponse](t, f.client, all).Topics {
		f.ids[*topic.Topic] = topic.TopicID
	}
	return f
}

// request returns a request in which every list has entries named a and b, and all else is named a.
func (f *fixture) request(key, version int16) kmsg.Request {
	req := kmsg.RequestForKey(key)
	f.fill(reflect.ValueOf(req).Elem(), "a")
	req.SetVersion(version)
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		req.Acks = 1
	case *kmsg.DeleteTopicsRequest:
		req.Topics[0].Topic = nil
		req.Topics[1].Topic = nil
	case *kmsg.ShareFetchRequest:
		req.ForgottenTopicsData = nil
		for i := range req.Topics {
			req.Topics[i].Partitions[0].AcknowledgementBatches = nil
		}
	}
	return req
}

func (f *fixture) fill(v reflect.Value, name string) {
	switch v.Interface().(type) {
	case kmsg.ConfigResourceType:
		v.Set(reflect.ValueOf(kmsg.ConfigResourceTypeTopic))
	case string:
		v.SetString(name)
	case *string:
		v.Set(reflect.ValueOf(&name))
	case [16]byte:
		v.Set(reflect.ValueOf(f.ids[name]))
	case []int32:
		v.Set(reflect.ValueOf([]int32{0}))
	case kmsg.Tags, []byte:
	default:
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
			f.fill(v.Index(0), "a")
			f.fill(v.Index(1), "b")
		} else if v.Kind() == reflect.Struct {
			v.Addr().Interface().(interface{ Default() }).Default()
			for field, value := range v.Fields() {
				f.fill(value, name)
				if field.Name == "Partitions" {
					value.SetLen(1)
				}
			}
		}
	}
}

// outline lists the error codes of a response by path. The injected one is "!", and others are ".".
func (f *fixture) outline(v reflect.Value, path string) (lines []string) {
	for _, name := range []string{
		"Topic", "TopicID", "Group", "GroupID", "TransactionalID", "Key", "ResourceName", "User",
	} {
		if field := reflect.Indirect(v.FieldByName(name)); field.IsValid() && !field.IsZero() {
			for topic, id := range f.ids {
				if field.Interface() == id {
					field = reflect.ValueOf(topic)
				}
			}
			path += "/" + fmt.Sprint(field)
			break
		}
	}
	if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() == int64(injected.Code) {
		lines = append(lines, path+"!")
	} else if code.IsValid() && path != "" {
		lines = append(lines, path+".")
	}
	for _, list := range v.Fields() {
		if list.Kind() == reflect.Slice && list.Type().Elem().Kind() == reflect.Struct {
			for _, entry := range list.Seq2() {
				lines = append(lines, f.outline(entry, path)...)
			}
		}
	}
	return lines
}

// try sends a request under a fault, and returns the outline of its response.
func (f *fixture) try(t *testing.T, fault testbroker.Fault, req kmsg.Request) (string, int) {
	t.Helper()
	rule := f.Inject(fault)
	defer rule.Remove()
	lines := f.outline(reflect.ValueOf(ask[kmsg.Response](t, f.client, req)).Elem(), "")
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), " "), rule.Hits()
}

// eachAPI runs f for the APIs that a client sees, except for the login and the share state.
func eachAPI(t *testing.T, f func(t *testing.T, name string, key, first, last int16)) {
	versions := ask[*kmsg.ApiVersionsResponse](t, newFixture(t).client, &kmsg.ApiVersionsRequest{})
	for _, api := range versions.ApiKeys {
		if api.ApiKey == 17 || api.ApiKey == 36 || api.ApiKey >= 83 && api.ApiKey <= 87 {
			continue
		}
		if api.ApiKey == 0 {
			api.MinVersion = 3
		}
		name := kmsg.NameForKey(api.ApiKey)
		t.Run(name, func(t *testing.T) { f(t, name, api.ApiKey, api.MinVersion, api.MaxVersion) })
	}
}

func TestEveryResponseCarriesTheError(t *testing.T) {
	f := newFixture(t)
	eachAPI(t, func(t *testing.T, name string, key, first, last int16) {
		for version := first; version <= last; version++ {
			fault := testbroker.Fault{API: name, Error: injected}
			got, hits := f.try(t, fault, f.request(key, version))
			if hits != 1 || !strings.Contains(got, "!") || strings.Contains(got, ".") {
				t.Errorf("v%d: %d hits, response %q", version, hits, got)
			}
		}
	})
}

// The outline of each version must be among those of the API, before and after the effect.
func TestOnlyMatchingEntriesGetTheError(t *testing.T) {
	const (
		flat   = "/a. /b!"
		nested = "/a. /a/a. /a/b! /b. /b/a. /b/b!"
	)
	byTopic := map[string][]string{
		"OffsetFetch": {flat, nested}, "DescribeShareGroupOffsets": {nested},
		"AddPartitionsToTxn": {flat, "/a/a. /a/b! /b/a. /b/b!"},
		"DescribeLogDirs":    {"!"}, "ListPartitionReassignments": {"!"},
		"ConsumerGroupHeartbeat": {"!"}, "ShareGroupHeartbeat": {"!"},
		// The handler fails these as a whole, because the request is invalid.
		"ShareAcknowledge": {"/b!"}, "OffsetDelete": {"/b!"}, "ShareFetch": {"/b!"},
		"AlterShareGroupOffsets": {"/b!", flat}, "DeleteShareGroupOffsets": {"/b!", flat},
	}
	for _, name := range strings.Fields(`Produce Fetch ListOffsets Metadata OffsetCommit
		CreateTopics DeleteTopics DeleteRecords OffsetForLeaderEpoch WriteTxnMarkers TxnOffsetCommit
		DescribeConfigs AlterConfigs AlterReplicaLogDirs CreatePartitions ElectLeaders DescribeQuorum
		IncrementalAlterConfigs AlterPartitionAssignments DescribeProducers DescribeTopicPartitions`) {
		byTopic[name] = []string{flat}
	}
	byGroup := map[string][]string{
		"FindCoordinator": {"", flat}, "DescribeGroups": {flat}, "DeleteGroups": {flat},
		"OffsetFetch":           {"/a. /b.", "/a. /a/a. /a/b. /b!"},
		"ConsumerGroupDescribe": {flat}, "ShareGroupDescribe": {flat}, "Heartbeat": {""},
	}
	byTransaction := map[string][]string{
		"DescribeTransactions": {flat}, "EndTxn": {""},
		"AddPartitionsToTxn": {"/a. /b.", "/a/a. /a/b. /b/a! /b/b!"},
	}
	eachAPI(t, func(t *testing.T, name string, key, first, last int16) {
		for fault, want := range map[testbroker.Fault][]string{
			{Topic: "b"}: byTopic[name], {Group: "b"}: byGroup[name],
			{TransactionalID: "b"}: byTransaction[name],
		} {
			if want == nil {
				continue
			}
			f := newFixture(t)
			find := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"a"}}
			for find.CoordinatorType = range 2 {
				ask[kmsg.Response](t, f.client, find)
			}
			fault.API = name
			fault.Error = injected
			for version := last; version >= first; version-- {
				for _, fault.After = range []bool{false, true} {
					got, _ := f.try(t, fault, f.request(key, version))
					if !slices.Contains(want, got) {
						t.Errorf("v%d, %+v: got %q, want one of %q", version, fault, got, want)
					}
				}
			}
		}
	})
}

func TestRulesMatchInOrderUntilExhausted(t *testing.T) {
	f := newFixture(t)
	other := dial(t, f.Addr(), "other")
	f.Inject(testbroker.Fault{ClientID: "other", Error: kerr.NotController, Count: 2})
	all := f.Inject(testbroker.Fault{API: "16", Error: injected, Count: testbroker.Always})
	var got []int16
	for i, c := range []*protocol.Client{f.client, other, other, other, f.client, f.client} {
		if i == 5 {
			all.Remove()
		}
		resp := ask[*kmsg.ListGroupsResponse](t, c, &kmsg.ListGroupsRequest{})
		got = append(got, resp.ErrorCode)
	}
	if want := []int16{999, 41, 41, 999, 999, 0}; !slices.Equal(got, want) || all.Hits() != 3 {
		t.Errorf("got %v with %d hits, want %v", got, all.Hits(), want)
	}
}

func TestMetadataOfAllTopicsKeepsItsBrokers(t *testing.T) {
	f := newFixture(t)
	for topic, want := range map[string]string{
		"": "/a! /b!", "b": "/a. /b!", protocol.UUID(f.ids["a"]).String(): "/a! /b.",
	} {
		f.Inject(testbroker.Fault{API: "Metadata", Topic: topic, Error: injected})
		resp := ask[*kmsg.MetadataResponse](t, f.client, &kmsg.MetadataRequest{Version: 13})
		lines := f.outline(reflect.ValueOf(*resp), "")
		slices.Sort(lines)
		if got := strings.Join(slices.Compact(lines), " "); got != want || len(resp.Brokers) != 1 {
			t.Errorf("topic %q: got %q and %d brokers", topic, got, len(resp.Brokers))
		}
	}
}

// All requests are in one write, so the broker has read them when it cuts the connection.
func TestCutDropsTheRequestsBehindIt(t *testing.T) {
	for after, want := range map[bool]string{false: "a b first", true: "a b cut first"} {
		f := newFixture(t)
		rule := f.Inject(testbroker.Fault{Topic: "cut", Cut: true, After: after})
		var frames []byte
		for _, name := range []string{"first", "cut", "last"} {
			frames = protocol.AppendRequest(frames, 0, nil, &kmsg.CreateTopicsRequest{
				Version: 4, TimeoutMillis: 60000, Topics: []kmsg.CreateTopicsRequestTopic{
					{Topic: name, NumPartitions: 1, ReplicationFactor: 1},
				},
			})
		}
		conn, err := net.Dial("tcp", f.Addr())
		must(t, err)
		defer conn.Close()
		for _, err = conn.Write(frames); err == nil; {
			_, err = conn.Read(frames)
		}
		var names []string
		all := &kmsg.MetadataRequest{Version: 1}
		for _, topic := range ask[*kmsg.MetadataResponse](t, f.client, all).Topics {
			names = append(names, *topic.Topic)
		}
		slices.Sort(names)
		if strings.Join(names, " ") != want || rule.Hits() != 1 {
			t.Errorf("after=%v: topics %q, %d hits", after, names, rule.Hits())
		}
	}
}
