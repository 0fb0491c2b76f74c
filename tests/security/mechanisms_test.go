//go:build interop

package security

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/protocol"
	"oncelog/tests/brokertest"
)

// canary is a part of every password and key in these tests.
const canary = "c4nary"

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// tokenIssuer signs tokens and publishes its key in a file.
type tokenIssuer struct {
	file string
	key  jose.JSONWebKey
}

func newTokenIssuer(t *testing.T) *tokenIssuer {
	i := &tokenIssuer{file: filepath.Join(t.TempDir(), "keys.json")}
	i.rotate()
	return i
}

func (i *tokenIssuer) rotate() {
	i.key.KeyID = rand.Text()
	i.key.Key = orPanic(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Public()}}
	orPanic(0, os.WriteFile(i.file, orPanic(json.Marshal(set)), 0o600))
}

func (i *tokenIssuer) issue(audience string) oauth.Auth {
	signer := orPanic(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key}, nil))
	claims := fmt.Appendf(nil, `{"sub":"olga","iss":"idp","aud":%q,"iat":1,"exp":%d}`,
		audience, time.Now().Add(time.Hour).Unix())
	return oauth.Auth{Token: orPanic(orPanic(signer.Sign(claims)).CompactSerialize())}
}

// saslBroker has every mechanism, the PLAIN user pat and the SCRAM user sam.
type saslBroker struct {
	*brokertest.Broker
	t     *testing.T
	pat   *kgo.Client
	admin *kadm.Client
}

func startSASLBroker(t *testing.T, jwksURL string, settings ...string) *saslBroker {
	b := &saslBroker{t: t, Broker: brokertest.StartIn(t, t.TempDir(), append([]string{
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain." +
			`PlainLoginModule required user_pat="c4nary-pat";`,
		"sasl.oauthbearer.jwks.endpoint.url=" + jwksURL,
		"sasl.oauthbearer.expected.issuer=idp", "sasl.oauthbearer.expected.audience=kafka",
		"delegation.token.secret.key=c4nary-key", "connection.failed.authentication.delay.ms=1",
	}, settings...)...)}
	b.pat = b.client(plain.Auth{User: "pat", Pass: "c4nary-pat"}.AsMechanism())
	b.admin = kadm.NewClient(b.pat)
	b.setSamsPassword("c4nary-sam")
	return b
}

func (b *saslBroker) client(m sasl.Mechanism, opts ...kgo.Opt) *kgo.Client {
	c := orPanic(kgo.NewClient(append(opts, kgo.SeedBrokers(b.Addr()), kgo.SASL(m))...))
	b.t.Cleanup(c.Close)
	return c
}

func (b *saslBroker) setSamsPassword(password string) {
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		results, err := b.admin.AlterUserSCRAMs(b.t.Context(), nil,
			[]kadm.UpsertSCRAM{{User: "sam", Mechanism: m, Iterations: 4096, Password: password}})
		err = errors.Join(err, results.Error())
		if err != nil {
			b.t.Fatal(err)
		}
	}
}

func (b *saslBroker) expectLogin(m sasl.Mechanism, want bool) {
	b.t.Helper()
	err := b.client(m).Ping(b.t.Context())
	if want && err != nil || !want && !errors.Is(err, kerr.SaslAuthenticationFailed) {
		b.t.Errorf("%s: %v, want success: %v", m.Name(), err, want)
	}
}

func (b *saslBroker) delegationToken() (scram.Auth, []byte) {
	token := orPanic(b.admin.CreateDelegationToken(b.t.Context(), kadm.CreateDelegationToken{}))
	password := base64.StdEncoding.EncodeToString(token.HMAC)
	return scram.Auth{User: token.TokenID, Pass: password, IsToken: true}, token.HMAC
}

// everyMechanism returns logins by user. A suffix makes them wrong.
func everyMechanism(
	token scram.Auth, bearer oauth.Auth, suffix string,
) map[string][]sasl.Mechanism {
	sam := scram.Auth{User: "sam", Pass: "c4nary-sam" + suffix}
	token.Pass += suffix
	bearer.Token += suffix
	return map[string][]sasl.Mechanism{
		"pat": {
			plain.Auth{User: "pat", Pass: "c4nary-pat" + suffix}.AsMechanism(),
			token.AsSha256Mechanism(), token.AsSha512Mechanism(),
		},
		"sam":  {sam.AsSha256Mechanism(), sam.AsSha512Mechanism()},
		"olga": {bearer.AsMechanism()},
	}
}

func TestEveryMechanismCarriesRecords(t *testing.T) {
	idp := newTokenIssuer(t)
	b := startSASLBroker(t, "file:"+idp.file)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	token, mac := b.delegationToken()
	for user, mechanisms := range everyMechanism(token, idp.issue("kafka"), "") {
		for _, m := range mechanisms {
			topic := user + m.Name()
			orPanic(b.admin.CreateTopic(ctx, 1, 1, nil, topic))
			c := b.client(m, kgo.ConsumeTopics(topic))
			err := c.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr()
			if err != nil || c.PollFetches(ctx).NumRecords() != 1 {
				t.Fatalf("%s: no record: %v", topic, err)
			}
			// A new token shows who is logged in, and a token cannot make another.
			made, err := kadm.NewClient(c).CreateDelegationToken(ctx, kadm.CreateDelegationToken{})
			byToken := user == "pat" && m.Name() != "PLAIN"
			if byToken != errors.Is(err, kerr.DelegationTokenRequestNotAllowed) ||
				!byToken && made.Owner.Name != user {
				t.Errorf("%s: a token for %q, %v", topic, made.Owner.Name, err)
			}
		}
	}
	orPanic(b.admin.ExpireDelegationToken(ctx, mac, -time.Second))
	b.expectLogin(token.AsSha256Mechanism(), false)
	b.setSamsPassword("new")
	b.expectLogin(scram.Auth{User: "sam", Pass: "c4nary-sam"}.AsSha512Mechanism(), false)
	b.expectLogin(scram.Auth{User: "sam", Pass: "new"}.AsSha512Mechanism(), true)
}

func TestUnknownUsersKeepTheirSalt(t *testing.T) {
	url := "file:" + newTokenIssuer(t).file
	salt := func(b *saslBroker) string {
		c := protocol.NewClient(orPanic(net.Dial("tcp", b.Addr())), "")
		defer c.Close()
		handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"}
		orPanic(c.Request(t.Context(), handshake))
		first := kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=nobody,r=a")}
		reply := orPanic(first.RequestWith(t.Context(), c)).SASLAuthBytes
		_, salt, _ := strings.Cut(string(reply), ",s=")
		return salt
	}
	b := startSASLBroker(t, url)
	before := salt(b)
	b.Stop()
	b.Restart()
	if after, other := salt(b), salt(startSASLBroker(t, url)); after != before || other == before {
		t.Errorf("salt %q, after a restart %q, in another cluster %q", before, after, other)
	}
}

func TestSigningKeysRotate(t *testing.T) {
	idp := newTokenIssuer(t)
	web := httptest.NewServer(http.FileServer(http.Dir(filepath.Dir(idp.file))))
	defer web.Close()
	for _, url := range []string{"file://" + idp.file, web.URL + "/keys.json"} {
		idp.rotate()
		b := startSASLBroker(t, url)
		old := idp.issue("kafka").AsMechanism()
		b.expectLogin(old, true)
		idp.rotate()
		b.expectLogin(idp.issue("kafka").AsMechanism(), true)
		orPanic(0, os.Remove(idp.file))
		b.expectLogin(old, false)
		b.expectLogin(idp.issue("kafka").AsMechanism(), true)
		b.expectLogin(idp.issue("other").AsMechanism(), false)
		b.Stop()
		for _, want := range []string{"the previous keys stay in use", "the key set has no key"} {
			if !strings.Contains(b.Log(), want) {
				t.Errorf("the log lacks %q", want)
			}
		}
	}
}
