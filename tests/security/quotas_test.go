//go:build interop

package security

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/tests/brokertest"
)

// A quotaBroker has the inter-broker listener PLAINTEXT, and USERS for unsecured OAuth logins.
type quotaBroker struct {
	*brokertest.Broker
	t     *testing.T
	users string           // the address of USERS
	admin *protocol.Client // the only connection at first
}

func startQuotaBroker(t *testing.T) *quotaBroker {
	t.Parallel()
	b := &quotaBroker{t: t, Broker: brokertest.StartIn(t, t.TempDir(),
		"listeners=PLAINTEXT://127.0.0.1:0,USERS://127.0.0.1:0", "create.topics=t:1:1,full:1:1",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.allow.unsecured=true")}
	b.users = regexp.MustCompile(`msg=ready .*?USERS://([\d.:]+)`).FindStringSubmatch(b.Log())[1]
	b.admin = b.dial(b.Addr(), "admin")
	return b
}

func (b *quotaBroker) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *quotaBroker) dial(addr, clientID string) *protocol.Client {
	conn, err := net.Dial("tcp", addr)
	b.check(err)
	c := protocol.NewClient(conn, clientID)
	b.t.Cleanup(func() { c.Close() })
	return c
}

func (b *quotaBroker) login(user, clientID string) *protocol.Client {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, user, time.Now().Add(time.Hour).Unix())
	token := encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + "."
	c := b.dial(b.users, clientID)
	for _, req := range []kmsg.Request{
		&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"},
		&kmsg.SASLAuthenticateRequest{
			SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01"),
		},
	} {
		_, err := c.Request(b.t.Context(), req)
		b.check(err)
	}
	return c
}

func (b *quotaBroker) client(id string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Addr()), kgo.ClientID(id),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))...)
	b.check(err)
	b.t.Cleanup(c.Close)
	return c
}

// setQuota sets a quota, or removes it if limit is 0. A part without a name is the default.
func (b *quotaBroker) setQuota(entity, key string, limit float64) {
	entries := []kmsg.AlterClientQuotasRequestEntry{{
		Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: limit, Remove: limit == 0}},
	}}
	for _, part := range strings.Fields(entity) {
		p := kmsg.AlterClientQuotasRequestEntryEntity{Type: part}
		if kind, name, ok := strings.Cut(part, "="); ok {
			p.Type = kind
			p.Name = &name
		}
		entries[0].Entity = append(entries[0].Entity, p)
	}
	req := &kmsg.AlterClientQuotasRequest{Entries: entries}
	resp, err := req.RequestWith(b.t.Context(), b.admin)
	b.check(err)
	b.check(kerr.ErrorForCode(resp.Entries[0].ErrorCode))
}

// configure replaces the broker's dynamic settings with one.
func (b *quotaBroker) configure(key, value string) {
	b.t.Helper()
	req := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}}
	resp, err := req.RequestWith(b.t.Context(), b.admin)
	b.check(err)
	b.check(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// The throttle time of a first request reveals the quota that applies.
func TestQuotaLevels(t *testing.T) {
	const (
		key  = "producer_byte_rate"
		size = 500_000
	)
	b := startQuotaBroker(t)
	req := &kmsg.ProduceRequest{Version: 7, Acks: 1, Topics: []kmsg.ProduceRequestTopic{{
		Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, size)}},
	}}}
	levels := []string{
		"user=U client-id=C", "user=U client-id", "user=U", "user client-id=C", "user client-id",
		"user", "client-id=C", "client-id",
	}
	for i, user := range []string{"a/b", "a%2Fb", "<default>", "%", "CN=a,O=b", "a:b", "g", "h"} {
		id := fmt.Sprint("client", i)
		c := b.login(user, id)
		names := strings.NewReplacer("U", user, "C", id)
		for j := i; j < len(levels); j++ {
			b.setQuota(names.Replace(levels[j]), key, float64(1000*(j+1)+100*i))
		}
		resp, err := req.RequestWith(t.Context(), c)
		b.check(err)
		want := int32(1000*(i+1) + 100*i)
		if got := size * 1000 / (resp.ThrottleMillis + 10000); got < want-5 || got > want {
			t.Errorf("%s: %s has a quota of %d, want %d", levels[i], user, got, want)
		}
		b.setQuota(names.Replace(levels[i]), key, 0)
	}
}

// throttleCount is a client hook.
type throttleCount struct{ atomic.Int64 }

func (n *throttleCount) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { n.Add(1) }

// Clients that never pause get their quota. Usage comes in waves of one window, 11 to 12 seconds,
// so the test ends late in the fifth wave, just before the next burst. The upper bound leaves room
// for a busy machine; the tests of packages server and quota check 5% on a fake clock.
func TestMeanRatesMatchQuotas(t *testing.T) {
	const (
		limit   = 500_000
		size    = 50_000
		seconds = 54
	)
	b := startQuotaBroker(t)
	b.setQuota("client-id=greedy", "producer_byte_rate", limit)
	b.setQuota("client-id", "producer_byte_rate", 100*limit)
	b.setQuota("client-id", "consumer_byte_rate", limit)
	produce := func(ctx context.Context, c *kgo.Client, topic string) error {
		return c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr()
	}
	var throttles throttleCount
	neighbor := b.client("neighbor", kgo.WithHooks(&throttles))
	producer := b.client("greedy")
	consumer := b.client("greedy", kgo.ConsumeTopics("full"), kgo.FetchMaxBytes(size))
	ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
	defer cancel()
	var produced, consumed int
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil && produce(ctx, producer, "t") == nil {
			produced += size
		}
	})
	wg.Go(func() {
		for ctx.Err() == nil {
			consumed += size * consumer.PollFetches(ctx).NumRecords()
		}
	})
	for range 2 * seconds * limit / size {
		b.check(produce(t.Context(), neighbor, "full"))
	}
	wg.Wait()
	for what, bytes := range map[string]int{"produced": produced, "consumed": consumed} {
		share := float64(bytes) / seconds / limit
		t.Logf("%s %.3f of the quota", what, share)
		if share < 0.95 || share > 1.15 {
			t.Fail()
		}
	}
	if n := throttles.Load(); n > 0 {
		t.Errorf("the neighbor was throttled %d times", n)
	}
}

func TestMutationQuotaRefusesSecondCreation(t *testing.T) {
	b := startQuotaBroker(t)
	b.setQuota("user", "controller_mutation_rate", 0.001)
	create := func(topic string) error {
		_, err := kadm.NewClient(b.client(topic)).CreateTopic(t.Context(), 2, 1, nil, topic)
		return err
	}
	b.check(create("first"))
	if err := create("second"); !errors.Is(err, kerr.ThrottlingQuotaExceeded) {
		t.Errorf("beyond the quota: %v", err)
	}
	b.setQuota("user", "controller_mutation_rate", 1e6)
	b.check(create("second"))
}

// connect opens a connection and sends a request. The channel receives the outcome.
func (b *quotaBroker) connect(addr string) <-chan error {
	c := b.dial(addr, "probe")
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
		defer cancel()
		_, err := c.Request(ctx, new(kmsg.ApiVersionsRequest))
		done <- err
	}()
	return done
}

func TestConnectionsWaitForRoom(t *testing.T) {
	for key, full := range map[string]string{
		"listener.name.users.max.connections": "1", "max.connections": "2",
	} {
		t.Run(key, func(t *testing.T) {
			b := startQuotaBroker(t)
			b.login("a", "first")
			b.configure(key, full)
			waiting := b.connect(b.users)
			b.check(<-b.connect(b.Addr())) // the inter-broker listener stays open
			select {
			case err := <-waiting:
				t.Fatalf("a connection beyond the limit did not wait: %v", err)
			case <-time.After(300 * time.Millisecond):
			}
			b.configure(key, "100")
			b.check(<-waiting)
		})
	}
}

func TestConnectionsOfOneAddress(t *testing.T) {
	b := startQuotaBroker(t)
	b.configure("max.connections.per.ip", "1")
	if <-b.connect(b.users) == nil {
		t.Error("served beyond max.connections.per.ip")
	}
	b.configure("max.connections.per.ip", "1000")

	b.setQuota("ip=localhost", "connection_creation_rate", 1)
	served := 0
	for served < 50 && <-b.connect(b.users) == nil {
		served++
	}
	if served < 10 || served > 12 {
		t.Errorf("%d connections at a rate of 1", served)
	}
	b.setQuota("ip=localhost", "connection_creation_rate", 0)
	b.check(<-b.connect(b.users))
}

func TestListenerConnectionRate(t *testing.T) {
	b := startQuotaBroker(t)
	b.configure("listener.name.users.max.connection.creation.rate", "1")
	start := time.Now()
	for range 13 {
		b.check(<-b.connect(b.users))
	}
	if took := time.Since(start); took < time.Second {
		t.Errorf("13 connections at a rate of 1 took %v", took)
	}
}
