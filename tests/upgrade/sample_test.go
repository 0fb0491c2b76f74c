package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// forEachSample runs test on a copy of each release's sample of one kind.
func forEachSample(t *testing.T, kind string, test func(t *testing.T, dir string)) {
	samples, _ := filepath.Glob(filepath.Join("testdata", kind, "*.zip"))
	if len(samples) == 0 {
		t.Fatal("no samples")
	}
	for _, sample := range samples {
		t.Run(filepath.Base(sample), func(t *testing.T) {
			t.Parallel()
			test(t, unpack(t, sample))
		})
	}
}

// A site is the running node of a sample, with the means to reach it as a super user.
type site struct {
	*brokertest.Broker
	t     *testing.T
	login []kgo.Opt // for clients
	flags []string  // for commands
}

// startSite starts a node that has ACLs and needs no login.
func startSite(t *testing.T, dir string, set ...string) *site {
	b := brokertest.StartIn(t, dir,
		slices.Concat(settings, []string{authorizer, "super.users=User:ANONYMOUS"}, set)...)
	return &site{Broker: b, t: t, flags: []string{"--bootstrap-server", b.Addr()}}
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	return client(s.t, s.Broker, slices.Concat(s.login, opts)...)
}

func (s *site) try(line string, code int, patterns ...string) (string, error) {
	command := brokertest.Command{Line: line, Args: s.flags, Timeout: time.Minute}
	return command.Try(s.t, code, patterns...)
}

// run runs a command, which must succeed with a match for each pattern.
func (s *site) run(line string, patterns ...string) {
	s.t.Helper()
	_, err := s.try(line, 0, patterns...)
	noError(s.t, err)
}

// status decodes the output of a command with --json, whatever its exit code.
func (s *site) status(line string, into any) error {
	out, err := s.try(line+" --json", brokertest.AnyCode)
	return errors.Join(err, json.Unmarshal([]byte(out), into))
}

// runOffline is like [site.run] for a command that needs no broker.
func runOffline(t *testing.T, line string, args []string, patterns ...string) {
	t.Helper()
	command := brokertest.Command{Line: line, Args: args, Timeout: time.Minute}
	_, err := command.Try(t, 0, patterns...)
	noError(t, err)
}

// describe lists the topics, records, offsets, users, ACLs and quotas. It leaves out what a restore
// or a promotion may change: the cluster id, the leader epochs and the markers.
func (s *site) describe() string {
	return sortedLines(slices.Concat(s.describeTopics(), s.describeAccess(),
		s.describeRecords(kgo.ReadUncommitted(), sampleRecords)))
}

func (s *site) describeTopics() []string {
	t := s.t
	admin := kadm.NewClient(s.client())
	listed, err := admin.ListTopics(t.Context())
	noError(t, errors.Join(err, listed.Error()))
	var lines []string
	for name, topic := range listed {
		// The topic of a mirror's own state disappears some time after the promotion.
		if !strings.HasPrefix(name, "__") {
			lines = append(lines,
				fmt.Sprintf("topic %s %x %d", name, topic.ID[:], len(topic.Partitions)))
		}
	}
	resources, err := admin.DescribeTopicConfigs(t.Context(), "orders")
	noError(t, err)
	for _, c := range resources[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			lines = append(lines, fmt.Sprintf("setting orders %s=%s", c.Key, c.MaybeValue()))
		}
	}
	offsets, err := admin.FetchOffsets(t.Context(), "readers")
	noError(t, errors.Join(err, offsets.Error()))
	for _, o := range offsets.Sorted() {
		lines = append(lines,
			fmt.Sprintf("offset %s-%d %d %q", o.Topic, o.Partition, o.At, o.Metadata))
	}
	return lines
}

func (s *site) describeAccess() []string {
	t := s.t
	admin := kadm.NewClient(s.client())
	users, err := admin.DescribeUserSCRAMs(t.Context())
	noError(t, err)
	var lines []string
	for name, u := range users {
		lines = append(lines, fmt.Sprintf("user %s %v", name, u.CredInfos))
	}
	acls, err := admin.DescribeACLs(t.Context(), kadm.NewACLs().AnyResource().Allow().AllowHosts().
		Deny().DenyHosts().Operations(kadm.OpAny).ResourcePatternType(kadm.ACLPatternAny))
	noError(t, err)
	for _, result := range acls {
		noError(t, result.Err)
		for _, a := range result.Described {
			lines = append(lines, fmt.Sprintf("acl %v %s %s %v %v %v %s",
				a.Permission, a.Principal, a.Host, a.Operation, a.Type, a.Pattern, a.Name))
		}
	}
	quotas, err := admin.DescribeClientQuotas(t.Context(), false, nil)
	noError(t, err)
	for _, q := range quotas {
		lines = append(lines,
			fmt.Sprintf("quota %v %s=%.0f", q.Entity, q.Values[0].Key, q.Values[0].Value))
	}
	return lines
}

// describeRecords lists at least n records, from the start of both topics.
func (s *site) describeRecords(level kgo.IsolationLevel, n int) []string {
	cl := s.client(kgo.ConsumeTopics("orders", "payments"), kgo.FetchIsolationLevel(level),
		kgo.FetchMaxWait(50*time.Millisecond))
	defer cl.Close()
	var lines []string
	for _, r := range consume(s.t, cl, n) {
		lines = append(lines, fmt.Sprintf("record %s-%d %d %s=%s %d producer %d",
			r.Topic, r.Partition, r.Offset, r.Key, r.Value, r.Timestamp.Unix(), r.ProducerID))
	}
	return lines
}

// checkContent compares the node with what the release served, and ends the open transaction. Only
// the committed records may then be visible, and the logs must continue.
func (s *site) checkContent(dir string) {
	t := s.t
	compare(t, dir, "content.txt", s.describe())

	// Resuming the id aborts its transaction, unless a timeout or a command has done so.
	cl := s.client(kgo.TransactionalID("open"))
	noError(t, cl.BeginTransaction())
	produce(t, cl, "orders", 0, "new")
	produce(t, cl, "payments", 0, "new")
	noError(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	const want = `orders-0 0 first
orders-0 1 committed
orders-0 5 second
orders-0 6 third
orders-0 8 behind-open
orders-0 10 new
payments-0 0 committed
payments-0 6 new
`
	var got []string
	for _, line := range s.describeRecords(kgo.ReadCommitted(), strings.Count(want, "\n")) {
		place, _, _ := strings.Cut(strings.TrimPrefix(line, "record "), "=")
		got = append(got, place)
	}
	if sortedLines(got) != sortedLines(strings.Split(strings.TrimSpace(want), "\n")) {
		t.Errorf("committed records:\n%swant\n%s", sortedLines(got), want)
	}
}

// checkLogins logs in as the users of the sample. It passes opts to their clients.
func checkLogins(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) {
	t.Helper()
	impostor := scram.Auth{User: "alice", Pass: "bob-secret"}.AsSha512Mechanism()
	for _, c := range []struct {
		name  string
		login kgo.Opt
		topic string
		want  error
	}{
		{"alice", kgo.SASL(alice), "orders", nil},
		{"alice", kgo.SASL(alice), "payments", kerr.TopicAuthorizationFailed},
		{"bob", kgo.SASL(bob), "orders", kerr.TopicAuthorizationFailed},
		{"bob", kgo.SASL(bob), "payments", nil},
		{"impostor", kgo.SASL(impostor), "orders", kerr.SaslAuthenticationFailed},
	} {
		cl := client(t, b, append(slices.Clone(opts), c.login)...)
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &c.topic}}}
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		cl.Close()
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s describes %s: got %v, want %v", c.name, c.topic, err, c.want)
		}
	}
}

// awaitLocalStart blocks until the records of orders below offset have left the node's disk.
func (s *site) awaitLocalStart(offset int64) {
	s.t.Helper()
	const earliestLocal = -4
	admin := kadm.NewClient(s.client())
	testenv.Eventually(s.t, time.Minute, func() error {
		listed, err := admin.ListOffsetsAfterMilli(s.t.Context(), earliestLocal, "orders")
		o, _ := listed.Lookup("orders", 0)
		if err != nil || o.Offset < offset {
			return fmt.Errorf("the local log starts at %+v: %v", o, err)
		}
		return nil
	})
}
