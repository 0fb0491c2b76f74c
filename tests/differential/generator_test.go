package differential

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// generator generates random requests in script syntax.
type generator struct {
	*rand.Rand
	apis    []kmsg.ApiVersionsResponseApiKey
	api     string
	version int16
}

// request returns a request in a random version, usually for the API k.
func (g *generator) request(k kmsg.ApiVersionsResponseApiKey) string {
	if g.IntN(8) == 0 {
		k = g.apis[g.IntN(len(g.apis))]
	}
	g.api = kmsg.NameForKey(k.ApiKey)
	first := k.MinVersion
	if g.api == "Produce" {
		first = 3
	}
	g.version = first + int16(g.IntN(int(k.MaxVersion-first+1)))
	timeout := "700ms"
	if g.api == "JoinGroup" {
		timeout = "5s"
	}
	requestType := reflect.TypeOf(kmsg.RequestForKey(k.ApiKey)).Elem()
	fields := strings.TrimPrefix(g.fields(requestType), "{}")
	return fmt.Sprintf("%s v%d %s | for %s", g.api, g.version, fields, timeout)
}

// tagged holds the first version of tagged Fetch fields. kmsg also encodes them in earlier flexible
// versions, which Kafka rejects.
var tagged = map[string]int16{"ReplicaState": 15, "ReplicaDirectoryID": 17, "HighWatermark": 18}

var alwaysSet = []string{"Acks", "ValidateOnly", "Topic", "Topics", "Partition"}

// fields returns random values for most fields of a struct.
func (g *generator) fields(t reflect.Type) string {
	var all []string
	for i := range t.NumField() {
		f := t.Field(i)
		since, isTagged := tagged[f.Name]
		switch {
		case f.Name == "Version" || f.Name == "UnknownTags" || !f.IsExported():
		case g.api == "Fetch" && isTagged && g.version < since:
		case g.IntN(6) == 0 && !slices.Contains(alwaysSet, f.Name):
		default:
			all = append(all, f.Name+"="+g.value(f.Name, f.Type))
		}
	}
	if len(all) == 0 {
		return "{}"
	}
	return strings.Join(all, " ")
}

func (g *generator) value(name string, t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		if g.IntN(3) == 0 {
			return "null"
		}
		return g.value(name, t.Elem())
	case reflect.Struct:
		return "{" + strings.TrimPrefix(g.fields(t), "{}") + "}"
	case reflect.Slice:
		return g.list(name, t.Elem())
	case reflect.String:
		return g.pick(name, `x "" rep(x,300) %a 1`)
	case reflect.Bool:
		return g.pick(name, "true false")
	case reflect.Array:
		return g.pick(name, "#%a #%a #%b #1")
	case reflect.Float64:
		return g.pick(name, "1 1000 0 -1 1.5")
	case reflect.Int8:
		return g.pick(name, "0 1 2 3 4 -1 127")
	case reflect.Int16:
		return g.pick(name, "0 1 -1 2 5")
	case reflect.Int32:
		return g.pick(name, "0 1 -1 2 2147483647 -2147483648")
	}
	return g.pick(name, "0 1 -1 2 1000")
}

// list usually returns one element, and sometimes none, several or duplicates.
func (g *generator) list(name string, t reflect.Type) string {
	if t.Kind() == reflect.Uint8 {
		return g.pick(name, `x hex() hex(00ff) rep(x,100)`)
	}
	n := 1
	sep := " "
	if t.Kind() == reflect.Struct {
		sep = "; "
	}
	switch odds := g.IntN(14); {
	case name == "Transactions": // see transaction-twice in docs/differences.md
	case g.api == "DescribeTopicPartitions" && odds < 2: // would list other rounds' topics
	case odds == 0:
		return "null"
	case odds == 1:
		return "[]"
	case odds < 6:
		n = 2 + g.IntN(2)
	}
	var rows []string
	for range n {
		switch {
		case len(rows) > 0 && g.IntN(3) == 0:
			rows = append(rows, rows[0])
		case t.Kind() == reflect.Struct:
			rows = append(rows, g.fields(t))
		default:
			rows = append(rows, g.value(name, t))
		}
	}
	return "[" + strings.Join(rows, sep) + "]"
}

// pick returns a random value from fieldValues, or from usual if the field has no entry.
func (g *generator) pick(name, usual string) string {
	for _, key := range []string{g.api + "." + name, name} {
		if known, ok := fieldValues[key]; ok {
			usual = known
			break
		}
	}
	values := quotedItem.FindAllString(usual, -1)
	return values[g.IntN(len(values))]
}

var quotedItem = regexp.MustCompile(`[a-z]+\([^)]*\)|"[^"]*"|[^ ]+`)

// fieldValues holds candidate values, keyed by Field or API.Field.
var fieldValues = func() map[string]string {
	topics := `%a %a %a %b %b %none "" "a/b" rep(x,250) __consumer_offsets`
	newTopics := `%a %n1 %n2 %n3 "" "." "a/b" rep(x,250)`
	configs := `retention.ms retention.ms cleanup.policy segment.bytes nosuch "" metrics ` +
		`interval.ms min.insync.replicas compression.type`
	groups := `%g %g %g %h %none ""`
	ids := `%t %t %t %u %none ""`
	m := map[string]string{
		"CreateTopics.Name":            configs,
		"AlterConfigs.Name":            configs,
		"IncrementalAlterConfigs.Name": configs,
		"Metadata.Topic":               `%a %a %b "" "a/b" rep(x,250)`, // auto-creation would race
		"JoinGroup.Name":               `range rr ""`,
		"Protocol":                     `range rr ""`,
		"ProtocolType":                 `consumer consumer connect ""`,
		"Value":                        `1 1000 abc "" compact compact,delete -1 2147483648 ,`,
		"ResourceName":                 `%a %a %b %none "" 1 2 root x %g`,
		"MemberID":                     `"" "" x c-$U1 c-$U2`,
		"InstanceID":                   `i1 i2 ""`,
		"Dir":                          `/nosuch "" relative`,
		"EntityType":                   `user client-id ip nosuch ""`,
		"Partition":                    "0 0 0 0 1 2 3 -1 2147483647",
		"Partitions":                   "0 0 0 1 2 3 -1",
		"NumPartitions":                "0 1 1 3 -1 -2 2147483647",
		"ReplicationFactor":            "1 1 -1 0 2 32767",
		"ProducerID":                   "$P1 $P1 $P1 -1 0 5 $P2",
		"ProducerIDFilters":            "$P1 $P1 5",
		"ProducerEpoch":                "0 0 0 1 2 -1 32767",
		"CurrentLeaderEpoch":           "0 -1 -1 1 5 -2",
		"LastFetchedEpoch":             "0 -1 -1 1 5",
		"SessionID":                    "0 0 $S1 $S1 7",
		"SessionTimeoutMillis":         "6000 10000 5999 -1 0",
		"TransactionTimeoutMillis":     "60000 60000 1000 0 -1 2147483647",
		"Acks":                         "-1 -1 1 2 -2",
		"ResourceType":                 "2 2 2 4 8 16 32 0 1 3 64 -1",
		"Timestamp":                    "-1 -2 -3 0 now now-1000 -4 -5 -6 -7 9223372036854775807",
		"IsolationLevel":               "0 1 0 1 0 1 2",
		"Op":                           "0 1 2 3 0",
		"Generation":                   "1 1 -1 0 2",
		"Broker":                       "1 1 -1 0 2",
		"Replicas":                     "1 1 -1 0 2",
		"ReplicaID":                    "-1 -1 1 -2 -3",
		"ClusterID":                    "x",
		"Records": `batch(a) batch(k:b) batch(pid=$P1 epoch=0 seq=0 a) ` +
			`batch(pid=$P1 epoch=0 seq=0 txn=1 a) batch(a crc=bad) hex(00) hex() ` +
			`batch(ts=0 a) batch(control=1 a)`,
		"JoinGroup.Metadata":      `sub(%a) hex() x`,
		"DeleteTopics.Topic":      newTopics,
		"DeleteTopics.TopicNames": newTopics,
		"CreateTopics.Topic":      newTopics,
		"StatesFilter":            `Stable stable Empty nope ""`,
		"StateFilters":            `Ongoing Empty nope ""`,
		"TypesFilter":             `classic Consumer nope ""`,
	}
	for _, name := range []string{"TimeoutMillis", "MaxWaitMillis", "RebalanceTimeoutMillis"} {
		m[name] = "1000 1000 100 0 -1 5000"
	}
	for _, name := range []string{"Offset", "FetchOffset", "LogStartOffset"} {
		m[name] = "0 0 1 2 3 100 -1 -2 9223372036854775807"
	}
	for _, name := range []string{"MinBytes", "MaxBytes", "PartitionMaxBytes"} {
		m[name] = "1 100 1000000 0 -1"
	}
	for _, name := range []string{"Topic", "Topics", "TopicNames"} {
		m[name] = topics
	}
	for _, name := range []string{"Group", "Groups", "CoordinatorKey", "CoordinatorKeys"} {
		m[name] = groups
	}
	for _, name := range []string{"TransactionalID", "TransactionalIDs", "TransactionID"} {
		m[name] = ids
	}
	m["ConfigNames"] = configs
	return m
}()
