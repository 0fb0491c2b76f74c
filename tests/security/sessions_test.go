//go:build interop

package security

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/protocol"
	"oncelog/security/sasl"
	"oncelog/tests/brokertest"
)

// sample returns the value of the series that matches a pattern, or 0.
func (b *saslBroker) sample(pattern string) float64 {
	metrics := b.expectHTTP(nil, "/metrics", "", "", 200)
	if m := regexp.MustCompile(`(?m)^` + pattern + ` (\S+)$`).FindStringSubmatch(
		metrics); m != nil {
		return orPanic(strconv.ParseFloat(m[1], 64))
	}
	return 0
}

func (b *saslBroker) logins(result string) float64 {
	return b.sample(`oncelog_authentications_total.*"` + result + `"}`)
}

func TestTransactionsOutliveSessions(t *testing.T) {
	t.Parallel()
	settings, ca, _ := httpsSettings("PLAINTEXT", "none")
	for i := range settings {
		settings[i] = strings.TrimPrefix(settings[i], "listener.name.http.")
	}
	b := &saslBroker{t: t, Broker: brokertest.StartIn(t, t.TempDir(), append(settings,
		"listener.security.protocol.map=PLAINTEXT:SASL_SSL", "sasl.enabled.mechanisms=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain."+
			"PlainLoginModule required user_pat=secret;",
		"connections.max.reauth.ms=4000", "create.topics=t:1:1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")...)}
	c := b.client(plain.Auth{User: "pat", Pass: "secret"}.AsMechanism(),
		kgo.DialTLSConfig(&tls.Config{RootCAs: ca.Pool()}), kgo.TransactionalID("x"),
		kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for pace := time.Tick(50 * time.Millisecond); b.logins("renewed") < 6; <-pace {
		sent := &kgo.Record{Topic: "t", Value: make([]byte, 200<<10)}
		rand.Read(sent.Value)
		err := errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, sent).FirstErr(),
			c.EndTransaction(ctx, kgo.TryCommit))
		var got []*kgo.Record
		for err == nil && len(got) == 0 {
			fetches := c.PollFetches(ctx)
			got = fetches.Records()
			err = fetches.Err()
		}
		if err != nil || len(got) != 1 || !bytes.Equal(got[0].Value, sent.Value) {
			t.Fatalf("%d records, %v; want the one that was sent", len(got), err)
		}
	}
	if n := b.logins("failure"); n != 0 {
		t.Errorf("%v logins failed", n)
	}
}

func TestDeletedUserKeepsOnlyItsSession(t *testing.T) {
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, "connections.max.reauth.ms=600000")
	c := protocol.NewClient(orPanic(net.Dial("tcp", b.Addr())), "")
	defer c.Close()
	sam := map[string]string{
		"sasl.mechanism": sasl.ScramSHA256, "sasl.username": "sam", "sasl.password": "c4nary-sam",
	}
	orPanic(0, sasl.Login(t.Context(), c, sam))
	deletion := []kadm.DeleteSCRAM{{User: "sam", Mechanism: kadm.ScramSha256}}
	orPanic(b.admin.AlterUserSCRAMs(t.Context(), deletion, nil))
	if _, err := c.Request(t.Context(), &kmsg.MetadataRequest{Version: 4}); err != nil {
		t.Errorf("the open session: %v", err)
	}
	err := sasl.Login(t.Context(), c, sam)
	if !errors.Is(err, kerr.SaslAuthenticationFailed) ||
		!strings.Contains(fmt.Sprint(err), "during re-authentication") {
		t.Errorf("re-authentication: %v", err)
	}
}

func TestTokensGoWithTheirOwner(t *testing.T) {
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file)
	c := protocol.NewClient(orPanic(net.Dial("tcp", b.Addr())), "")
	defer c.Close()
	orPanic(0, sasl.Login(t.Context(), c, map[string]string{
		"sasl.mechanism": sasl.ScramSHA256, "sasl.username": "sam", "sasl.password": "c4nary-sam",
	}))
	create := &kmsg.CreateDelegationTokenRequest{Version: 2}
	token := orPanic(create.RequestWith(t.Context(), c))
	sams := scram.Auth{
		User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true,
	}
	pats, _ := b.delegationToken()
	b.setSamsPassword("c4nary-new")
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		b.expectLogin(sams.AsSha256Mechanism(), true)
		deletion := []kadm.DeleteSCRAM{{User: "sam", Mechanism: m}}
		orPanic(b.admin.AlterUserSCRAMs(t.Context(), deletion, nil))
	}
	code := orPanic(create.RequestWith(t.Context(), c)).ErrorCode
	if code != kerr.DelegationTokenRequestNotAllowed.Code {
		t.Errorf("a new token for the open session: code %d", code)
	}
	b.setSamsPassword("c4nary-successor")
	b.expectLogin(sams.AsSha256Mechanism(), false)
	b.expectLogin(pats.AsSha256Mechanism(), true)
}

func TestSessionEndsWithItsDelegationToken(t *testing.T) {
	t.Parallel()
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, "delegation.token.expiry.time.ms=5000")
	token, _ := b.delegationToken()
	c := protocol.NewClient(orPanic(net.Dial("tcp", b.Addr())), "")
	defer c.Close()
	lifetime, err := orPanic(sasl.NewClient(map[string]string{
		"sasl.mechanism": sasl.ScramSHA256, "sasl.username": token.User,
		"sasl.password":    token.Pass,
		"sasl.jaas.config": "ScramLoginModule required tokenauth=true;",
	})).Login(t.Context(), c)
	if err != nil || lifetime <= 0 || lifetime > 5*time.Second {
		t.Fatalf("lifetime %v, %v", lifetime, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for pace := time.Tick(50 * time.Millisecond); err == nil; <-pace {
		_, err = c.Request(ctx, &kmsg.MetadataRequest{Version: 4})
	}
	if n := b.logins("expired"); n != 1 {
		t.Errorf("%v sessions expired: %v", n, err)
	}
	b.expectLogin(token.AsSha256Mechanism(), false)
}

func TestBadBearerTokenCountsOnceAndAtOnce(t *testing.T) {
	idp := newTokenIssuer(t)
	b := startSASLBroker(t, "file:"+idp.file)
	c := protocol.NewClient(orPanic(net.Dial("tcp", b.Addr())), "")
	defer c.Close()
	orPanic(c.Request(t.Context(), &kmsg.SASLHandshakeRequest{
		Version: 1, Mechanism: "OAUTHBEARER",
	}))
	bearer := "n,,\x01auth=Bearer " + idp.issue("other").Token + "\x01\x01"
	for i, message := range []string{bearer, "\x01"} {
		orPanic(c.Request(t.Context(), &kmsg.SASLAuthenticateRequest{
			SASLAuthBytes: []byte(message),
		}))
		if n := b.logins("failure"); n != 1 {
			t.Errorf("%v failures after message %d", n, i)
		}
	}
	b.Stop()
	if !regexp.MustCompile("authentication failed.*OAUTHBEARER.*aud").MatchString(
		b.Log()) {
		t.Error("the log lacks the reason")
	}
}

func TestWrongPasswordsLeaveNothingBehind(t *testing.T) {
	const (
		clients  = 100
		attempts = 50
	)
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file)
	format := kmsg.NewRequestFormatter()
	input := append(
		format.AppendRequest(nil, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, 1),
		format.AppendRequest(nil, &kmsg.SASLAuthenticateRequest{
			SASLAuthBytes: []byte("\x00pat\x00x"),
		}, 2)...)
	files := b.sample("process_open_fds")
	memory := b.sample("process_resident_memory_bytes")
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for range attempts {
				c := orPanic(net.Dial("tcp", b.Addr()))
				c.Write(input)
				io.Copy(io.Discard, c)
				c.Close()
			}
		})
	}
	b.expectLogin(plain.Auth{User: "pat", Pass: "c4nary-pat"}.AsMechanism(), true)
	running.Wait()
	failed := b.logins("failure")
	lines := strings.Count(b.Log(), "authentication failed")
	if failed != clients*attempts || lines < 1 || lines > 2 {
		t.Errorf("%v failures in %d lines", failed, lines)
	}
	after := b.sample("process_open_fds")
	pending := b.sample("oncelog_connections_unauthenticated")
	if files == 0 || after > files+10 || pending > 2 {
		t.Errorf("%v descriptors before, %v after, %v logins pending", files, after, pending)
	}
	t.Logf("resident: %.0f bytes before, %.0f after",
		memory, b.sample("process_resident_memory_bytes"))
}
