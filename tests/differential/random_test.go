package differential

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	randomFlag = flag.Int("random", 0, "`rounds` of random requests; -kafka must have no topics")
	seedFlag   = flag.Uint64("seed", 1, "`seed` of the first round, incremented for each round")
)

// Oncelog and a live Apache Kafka respond alike to random requests. Each round focuses on one API
// and ends at the first difference. A difference is not an error if Kafka's response matches
// kafkaBug.
func TestRandomRequests(t *testing.T) {
	if *randomFlag == 0 || *kafkaFlag == "" {
		t.Skip("needs -kafka and -random")
	}
	address := *kafkaFlag
	*kafkaFlag = "" // make sharedBroker start Oncelog
	ours := sharedBroker(t)
	*kafkaFlag = address
	theirs := kafka{t: t, addr: address}
	if before := topicsOf(t, theirs); len(before) > 0 {
		t.Fatalf("Apache Kafka already has topics: %v", before)
	}
	apis := comparableAPIs(t, ours)
	for i := range uint64(*randomFlag) {
		seed := *seedFlag + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newPair(t, ours, theirs)
			p.deleteUnnamedGroup()
			q := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), apis: apis}
			for _, source := range preparations {
				p.compare(source)
			}
			api := apis[q.IntN(len(apis))]
			agree := true
			for step := 0; step < 30 && agree; step++ {
				agree = p.compare(q.request(api))
			}
			if agree {
				p.compare("ListGroups v2") // shows side effects; v2 omits the volatile state
			}
		})
	}
}

// preparations create the topics, records, transactional id and group that requests refer to.
var preparations = []string{
	"CreateTopics v7 Topics=[Topic=%a NumPartitions=2 ReplicationFactor=1; " +
		"Topic=%b NumPartitions=1 ReplicationFactor=1 " +
		"Configs=[Name=cleanup.policy Value=compact]]",
	"ListOffsets v7 ReplicaID=-1 Topics=[Topic=%a " +
		"Partitions=[Partition=0 Timestamp=-1; Partition=1 Timestamp=-1]] | while /ErrorCode/",
	"ListOffsets v7 ReplicaID=-1 Topics=[Topic=%b " +
		"Partitions=[Partition=0 Timestamp=-1]] | while /ErrorCode/",
	"Produce v9 Acks=-1 Topics=[Topic=%a Partitions=[Partition=0 Records=batch(a b c)]]",
	"InitProducerID v4 TransactionalID=%t TransactionTimeoutMillis=60000",
	"OffsetCommit v8 Group=%g Topics=[Topic=%a Partitions=[Partition=0 Offset=2]]",
}

// topicsOf returns the names of all topics, without creating any.
func topicsOf(t *testing.T, broker peer) (names []string) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	for _, topic := range roundTrip(t, broker, req).(*kmsg.MetadataResponse).Topics {
		names = append(names, *topic.Topic)
	}
	return names
}

// comparableAPIs returns the advertised APIs, except for those that identify or disable the broker.
func comparableAPIs(t *testing.T, broker peer) []kmsg.ApiVersionsResponseApiKey {
	all := roundTrip(t, broker, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys
	without := []string{"ApiVersions", "AlterClientQuotas", "UnregisterBroker", "UpdateFeatures"}
	return slices.DeleteFunc(all, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return slices.Contains(without, kmsg.NameForKey(k.ApiKey))
	})
}

// roundTrip sends req on a new connection and returns the response.
func roundTrip(t *testing.T, broker peer, req kmsg.Request) kmsg.Response {
	c, err := dial(broker.Addr(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.sock.Close()
	if err := c.send(req); err != nil {
		t.Fatal(err)
	}
	resp, _, err := c.receive(responseTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// pair sends the same requests, with the same names, to two brokers.
type pair struct {
	t            *testing.T
	ours, theirs *runner
}

func newPair(t *testing.T, ours, theirs peer) *pair {
	s := &script{name: "random", path: "random"}
	p := &pair{t, newRunner(t, s, ours, nil), newRunner(t, s, theirs, nil)}
	p.ours.names.tag = p.theirs.names.tag
	p.ours.names.now = p.theirs.names.now
	for _, r := range []*runner{p.ours, p.theirs} {
		r.names.cluster = r.clusterID()
		r.warm()
	}
	return p
}

// deleteUnnamedGroup deletes the group with the empty id, which all rounds share. Otherwise the two
// brokers would expire it at different times.
func (p *pair) deleteUnnamedGroup() {
	for _, r := range []*runner{p.ours, p.theirs} {
		if _, err := r.internal(`DeleteGroups v2 Groups=[""]`); err != nil {
			p.t.Fatal(err)
		}
	}
}

// unrelatedName matches internal topics and the names from other rounds.
var unrelatedName = regexp.MustCompile(`^d[a-z]{6}-|catch-up|warm|^__`)

// kafkaBug matches responses that result from bugs in Apache Kafka.
var kafkaBug = regexp.MustCompile(`^no answer|UNKNOWN_SERVER_ERROR|NextCursor=\{.* Partition=-`)

// compare runs a command on both brokers and reports whether their responses are equal.
func (p *pair) compare(source string) bool {
	p.t.Helper()
	c, err := parseCommand(source)
	if err != nil {
		p.t.Fatal(err)
	}
	c.unordered = true
	c.mask = []string{"Dir", "TotalBytes", "UsableBytes", "Size"}
	for _, field := range []string{"TransactionalID", "Group", "Topic", "Name", "ResourceName"} {
		c.without = append(c.without, rowFilter{field, unrelatedName})
	}
	before := [2]*names{p.ours.names.clone(), p.theirs.names.clone()}
	got, err := p.ours.execute(c)
	if err != nil && strings.Contains(err.Error(), "has not been seen") {
		p.ours.names = before[0]
		return true
	}
	want, err2 := p.theirs.execute(c)
	if err != nil || err2 != nil {
		p.ours.names = before[0]
		p.theirs.names = before[1]
		p.t.Fatalf("%s\n%v, Kafka: %v", source, err, err2)
	}
	if changesMetadata[c.verb] {
		if err := p.theirs.catchUp(); err != nil {
			p.t.Fatal(err)
		}
	}
	if c.verb == "EndTxn" || c.verb == "InitProducerID" {
		p.theirs.internal("DescribeTransactions v0 TransactionalIDs=[%t %u] | while /Prepare/")
	}
	if got != want && !kafkaBug.MatchString(want) {
		p.t.Errorf("%s\n%s", source, diff(strings.Split(want, "\n"), strings.Split(got, "\n")))
	}
	return got == want
}
