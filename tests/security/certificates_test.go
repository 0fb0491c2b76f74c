//go:build interop

package security

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
)

// certifiedBroker is a broker with one SSL listener.
type certifiedBroker struct {
	*brokertest.Broker
	ca       *tlsconfig.Identity
	keystore string
}

func startCertified(t *testing.T, settings ...string) *certifiedBroker {
	brokertest.NeedOwn(t)
	b := &certifiedBroker{
		ca:       orPanic(tlsconfig.NewAuthority("ca", time.Hour)),
		keystore: filepath.Join(t.TempDir(), "broker.pem"),
	}
	b.renew(t)
	b.Broker = brokertest.Start(t, append(settings,
		"listener.security.protocol.map=PLAINTEXT:SSL", "ssl.keystore.location="+b.keystore,
		"ssl.truststore.certificates="+string(b.ca.CertPEM()))...)
	return b
}

func (b *certifiedBroker) renew(t *testing.T) *tlsconfig.Identity {
	id := orPanic(b.ca.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, time.Hour))
	err := os.WriteFile(b.keystore+".new", append(id.KeyPEM(), id.CertPEM()...), 0o600)
	if err := errors.Join(err, os.Rename(b.keystore+".new", b.keystore)); err != nil {
		t.Fatal(err)
	}
	return id
}

type disconnectCounter struct{ atomic.Int64 }

func (c *disconnectCounter) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { c.Add(1) }

func TestCertificateIsReplacedWhileClientsProduce(t *testing.T) {
	b := startCertified(t, "create.topics=t:1:1")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	trust := &tls.Config{RootCAs: b.ca.Pool()}
	var lost disconnectCounter
	clients := make([]*kgo.Client, 100)
	for i := range clients {
		clients[i] = orPanic(kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.DialTLSConfig(trust),
			kgo.WithHooks(&lost), kgo.ConnIdleTimeout(5*time.Minute)))
		defer clients[i].Close()
	}
	var sent int64
	produce := func() {
		var wg sync.WaitGroup
		for _, c := range clients {
			sent++
			wg.Go(func() {
				if err := c.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	produce()
	next := b.renew(t)
	for served := false; !served && !t.Failed(); produce() {
		conn := orPanic(tls.Dial("tcp", b.Addr(), trust))
		served = conn.ConnectionState().PeerCertificates[0].Equal(next.Certificate.Leaf)
		conn.Close()
	}
	end := orPanic(kadm.NewClient(clients[0]).ListEndOffsets(ctx, "t"))["t"][0].Offset
	if end != sent || lost.Load() > 0 {
		t.Errorf("%d of %d records, %d connections lost", end, sent, lost.Load())
	}
}

func TestCertificateDecidesThePrincipal(t *testing.T) {
	const closed = -1
	denied := kerr.ClusterAuthorizationFailed.Code
	for auth, want := range map[string][4]int16{
		"none":      {denied, denied, denied, denied},
		"requested": {denied, 0, denied, closed},
		"required":  {closed, 0, denied, closed},
	} {
		b := startCertified(t, "ssl.client.auth="+auth, `super.users=User:doe\, jane`,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"ssl.principal.mapping.rules=RULE:^CN=(Doe.*),O=shop$/$1/L")
		for i, name := range []string{"", "Doe, Jane", "Doe, John", "unmapped"} {
			c := &tls.Config{RootCAs: b.ca.Pool()}
			if name != "" {
				subject := pkix.Name{CommonName: name, Organization: []string{"shop"}}
				id := orPanic(b.ca.Issue(subject, nil, time.Hour))
				c.Certificates = []tls.Certificate{id.Certificate}
			}
			client := protocol.NewClient(orPanic(tls.Dial("tcp", b.Addr(), c)), "test")
			got := int16(closed)
			resp, err := client.Request(t.Context(), kmsg.NewPtrListPartitionReassignmentsRequest())
			if err == nil {
				got = resp.(*kmsg.ListPartitionReassignmentsResponse).ErrorCode
			}
			client.Close()
			if got != want[i] {
				t.Errorf("%s, %q: code %d, %v; want %d", auth, name, got, err, want[i])
			}
		}
	}
}
