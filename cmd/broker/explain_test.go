package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/explain"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// An explained is a cluster with the topic "orders", which real clients and commands use.
type explained struct {
	*testing.T
	*surveytest.Cluster
}

var ordersZero = survey.TopicPartition{Topic: "orders"}

func (x explained) client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(x.Addrs...),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.DefaultProduceTopic("orders"))...)
	if err != nil {
		x.Fatal(err)
	}
	x.Cleanup(c.Close)
	return c
}

// await repeats an explain command until its first finding has the code, or for "" until it says
// healthy. It returns that finding.
func (x explained) await(code string, args ...string) (first explain.Finding) {
	x.Helper()
	args = append([]string{"explain", args[0], "--json", "--bootstrap-server", x.Addrs[0]},
		args[1:]...)
	surveytest.Until(x, func(context.Context) error {
		var e explain.Explanation
		exit, out, errs := execute(x.T, nil, args...)
		if err := json.Unmarshal([]byte(out), &e); err != nil {
			return fmt.Errorf("%s: %w", errs, err)
		}
		if (exit == 1) != (e.Verdict == explain.Standstill) {
			x.Fatalf("exit code %d for %s", exit, out)
		} else if code == "" && e.Verdict == explain.Healthy {
			return nil
		} else if len(e.Findings) == 0 || e.Findings[0].Code != code {
			return fmt.Errorf("want %q: %s", code, out)
		}
		first = e.Findings[0]
		return nil
	})
	return first
}

// fix runs the commands of a finding as a shell splits them.
func (x explained) fix(f explain.Finding) {
	x.Helper()
	if len(f.Commands) == 0 {
		x.Fatalf("no command in %+v", f)
	}
	for _, line := range f.Commands {
		words, err := exec.Command("bash", "-c", `printf '%s\0' `+line).Output()
		args := strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")
		if exit, out, errs := execute(x.T, nil, args[1:]...); exit != 0 || err != nil {
			x.Fatalf("%s: %d %v\n%s%s", line, exit, err, out, errs)
		}
	}
}

func (x explained) read(c *kgo.Client) {
	x.Helper()
	surveytest.Until(x, func(ctx context.Context) error {
		if fetches := c.PollFetches(ctx); fetches.NumRecords() == 0 {
			return fmt.Errorf("no records: %w", fetches.Err())
		}
		return c.CommitUncommittedOffsets(ctx)
	})
}

func consumerOf(group string, options ...kgo.Opt) []kgo.Opt {
	return append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"),
		kgo.ClientID("app"), kgo.FetchMaxWait(50*time.Millisecond))
}

func explainOn(t *testing.T, c *surveytest.Cluster) explained {
	surveytest.NewTopics(t, c, 1, "orders")
	return explained{t, c}
}

const awkward = "-it's $(a) \\"

func TestExplainedRemediesRunAsPrinted(t *testing.T) {
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	t.Run("open transaction on three nodes", func(t *testing.T) {
		x := explainOn(t, surveytest.StartThree(t))
		surveytest.NewWriter(t, x, awkward).Write(ordersZero, 2)
		surveytest.NewWriter(t, x, "").Write(ordersZero, 1)
		c := x.client(consumerOf("g", committed)...)
		x.fix(x.await("open-transaction", "group", "g", "--patience", "1ms"))
		x.read(c)
		x.await("", "group", "g")
		x.await("", "transaction", "--", awkward)
	})
	t.Run("hanging transaction", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t, "transaction.partition.verification.enable=false"))
		surveytest.NewWriter(t, x, "tx").Hanging().Write(ordersZero, 2)
		x.fix(x.await("hanging-transaction", "topic", "orders"))
		x.await("", "topic", "orders")
	})
	t.Run("started at the end", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t))
		surveytest.NewWriter(t, x, "").Write(ordersZero, 5)
		options := consumerOf(awkward, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		c := x.client(options...)
		f := x.await("started-at-end", "group", "--", awkward)
		c.Close()
		x.fix(f)
		x.read(x.client(options...))
		x.await("", "group", "--", awkward)
	})
	t.Run("beyond the end", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t))
		surveytest.NewWriter(t, x, "").Write(ordersZero, 5)
		surveytest.Commit(t, x, "g", ordersZero, 70)
		x.fix(x.await("offset-beyond-end", "group", "g"))
		x.read(x.client(consumerOf("g")...))
		x.await("", "group", "g")
	})
	t.Run("too large", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t, "message.max.bytes=1000"))
		c := x.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		produce := func() error {
			return c.ProduceSync(t.Context(), kgo.SliceRecord(make([]byte, 2000))).FirstErr()
		}
		if produce() == nil {
			t.Fatal("the record was accepted")
		}
		x.fix(x.await("too-large-to-write", "topic", "orders"))
		surveytest.Until(t, func(context.Context) error { return produce() })
		x.await("", "topic", "orders")
	})
	t.Run("quota", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t))
		w := surveytest.NewWriter(t, x, "")
		w.ValueBytes = 100_000
		w.Write(ordersZero, 5)
		x.fix(explain.Finding{Commands: []string{"broker kafka-configs --alter --entity-type " +
			"clients --entity-default --add-config consumer_byte_rate=100 --bootstrap-server " +
			x.Addrs[0]}})
		x.client(consumerOf("g")...)
		x.fix(x.await("quota", "group", "g"))
		x.await("", "group", "g", "--patience", "1h")
	})
	t.Run("ACLs", func(t *testing.T) {
		x := explainOn(t, surveytest.Start(t, "allow.everyone.if.no.acl.found=true",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
		surveytest.NewWriter(t, x, "").Write(ordersZero, 5)
		x.fix(explain.Finding{Commands: []string{"broker kafka-acls --add --allow-principal " +
			"User:ANONYMOUS --operation Describe --topic orders --bootstrap-server " + x.Addrs[0]}})
		c := x.client(consumerOf("g")...)
		x.fix(x.await("denied", "group", "g"))
		x.read(c)
		x.await("", "group", "g")
	})
}

func TestExplainNamesAnAdvertisedAddressThatItCannotReach(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // no broker: it hangs up
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	x := explained{t, surveytest.Start(t, "advertised.listeners=PLAINTEXT://"+l.Addr().String())}
	f := x.await("advertised-address", "group", "g")
	if !strings.Contains(f.Evidence[0], "Node 1 advertises "+l.Addr().String()) {
		t.Errorf("%+v", f)
	}
}
