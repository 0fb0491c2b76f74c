//go:build interop

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	kscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

type job struct {
	address, mechanism, user, secret, topic, id string
	length                                      time.Duration
}

func main() {
	a := os.Args
	ctx := context.Background()
	j := job{a[2], a[3], a[4], a[5], a[6], a[7], must(time.ParseDuration(a[8] + "s"))}
	switch a[1] {
	case "create":
		must(kadm.NewClient(j.kgoClient()).CreateTopic(ctx, 1, 1, nil, j.topic))
	case "kgo":
		j.runKgo(ctx)
	default:
		j.runSarama(ctx)
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// write runs the transactions and returns their number.
func (j job) write(transact func(value string, commit bool)) (n int) {
	pace := time.Tick(50 * time.Millisecond)
	for start := time.Now(); n < 2 || time.Since(start) < j.length; n++ {
		transact(strconv.Itoa(n), n%2 == 1)
		<-pace
	}
	return n
}

// verify requires next to return the odd numbers below n.
func verify(n int, next func() []byte) {
	for i := 1; i < n; i += 2 {
		if got := string(next()); got != strconv.Itoa(i) {
			check(fmt.Errorf("read %q, want %d", got, i))
		}
	}
}

func (j job) tlsConfig() *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	if j.mechanism == "SSL" {
		c.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(j.user+".crt", j.user+".key"))}
	}
	return c
}

func (j job) kgoClient(opts ...kgo.Opt) *kgo.Client {
	auth := kscram.Auth{User: j.user, Pass: j.secret, IsToken: j.mechanism == "TOKEN"}
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: j.user, Pass: j.secret}.AsMechanism(),
		"SCRAM-SHA-256": auth.AsSha256Mechanism(),
		"SCRAM-SHA-512": auth.AsSha512Mechanism(),
		"TOKEN":         auth.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: j.secret}.AsMechanism(),
	}
	if m, ok := mechanisms[j.mechanism]; ok {
		opts = append(opts, kgo.SASL(m))
	}
	opts = append(opts, kgo.SeedBrokers(j.address), kgo.DialTLSConfig(j.tlsConfig()))
	return must(kgo.NewClient(opts...))
}

func (j job) runKgo(ctx context.Context) {
	p := j.kgoClient(kgo.TransactionalID(j.id), kgo.DefaultProduceTopic(j.topic))
	check(p.Ping(ctx))
	n := j.write(func(value string, commit bool) {
		check(p.BeginTransaction())
		check(p.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr())
		check(p.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
	})
	c := j.kgoClient(kgo.ConsumerGroup(j.id), kgo.ConsumeTopics(j.topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	verify(n, func() []byte {
		for {
			fetches := c.PollRecords(ctx, 1)
			check(fetches.Err())
			if !fetches.Empty() {
				return fetches.Records()[0].Value
			}
		}
	})
}

func (j job) runSarama(ctx context.Context) {
	c := sarama.NewConfig()
	c.Version = sarama.V4_0_0_0
	c.Net.MaxOpenRequests = 1
	c.Net.TLS.Enable = true
	c.Net.TLS.Config = j.tlsConfig()
	s := &c.Net.SASL
	s.Enable = j.mechanism != "SSL"
	s.Mechanism = sarama.SASLMechanism(j.mechanism)
	s.User = j.user
	s.Password = j.secret
	s.TokenProvider = bearer(j.secret)
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if j.mechanism == "SCRAM-SHA-512" {
			return &conversation{hash: scram.SHA512}
		}
		return &conversation{hash: scram.SHA256}
	}
	c.Producer.Idempotent = true
	c.Producer.Return.Successes = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Transaction.ID = j.id
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	p := must(sarama.NewSyncProducer([]string{j.address}, c))
	n := j.write(func(value string, commit bool) {
		check(p.BeginTxn())
		m := &sarama.ProducerMessage{Topic: j.topic, Value: sarama.StringEncoder(value)}
		_, _, err := p.SendMessage(m)
		check(err)
		if commit {
			check(p.CommitTxn())
		} else {
			check(p.AbortTxn())
		}
	})
	group := must(sarama.NewConsumerGroup([]string{j.address}, j.id, c))
	values := make(member)
	go func() { check(group.Consume(ctx, []string{j.topic}, values)) }()
	verify(n, func() []byte { return <-values })
}

type bearer string

func (b bearer) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(b)}, nil
}

type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *conversation) Begin(user, password, authzID string) error {
	c.ClientConversation = must(c.hash.NewClient(user, password, authzID)).NewConversation()
	return nil
}

// member receives the values that a sarama group consumes.
type member chan []byte

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m member) ConsumeClaim(_ sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	for message := range c.Messages() {
		m <- message.Value
	}
	return nil
}
