package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/network"
	"oncelog/peer"
	"oncelog/security/tlsconfig"
)

// withLogin gives the test listener a protocol, a certificate for the host "broker", every
// mechanism, and the PLAIN users alice and bob.
func withLogin(t testing.TB, protocol string, more ...string) []string {
	ca, err := tlsconfig.NewAuthority("ca", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := ca.Issue(pkix.Name{CommonName: "broker"}, []string{"broker"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	const own = "listener.name.plaintext."
	return append([]string{
		"listener.security.protocol.map=PLAINTEXT:" + protocol,
		"inter.broker.listener.name=PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"sasl.oauthbearer.allow.unsecured=true", "delegation.token.secret.key=key",
		plainUsers("secret"), own + "ssl.keystore.type=PEM", own + "ssl.truststore.type=PEM",
		own + "ssl.keystore.key=" + string(leaf.KeyPEM()),
		own + "ssl.keystore.certificate.chain=" + string(leaf.CertPEM()),
		own + "ssl.truststore.certificates=" + string(ca.CertPEM()),
	}, more...)
}

func plainUsers(ownPassword string) string {
	return "listener.name.plaintext.plain.sasl.jaas.config=" +
		"org.apache.kafka.common.security.plain.PlainLoginModule required " +
		"user_alice=secret user_bob=secret username=bob password=" + ownPassword + ";"
}

func (c *client) overTLS() *client {
	c.conn = tls.Client(c.conn, &tls.Config{InsecureSkipVerify: true})
	return c
}

func saslMessage(version int16, text string) kmsg.Request {
	return &kmsg.SASLAuthenticateRequest{Version: version, SASLAuthBytes: []byte(text)}
}

func bareMessage(text string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}

// loginRequests and loginBytes are the words of loginScripts.
var loginRequests = map[string]kmsg.Request{
	"versions": &kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: "a", ClientSoftwareVersion: "1",
	},
	"versions99": &kmsg.ApiVersionsRequest{Version: 99},
	"plain0":     &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"},
	"plain":      &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
	"plain2":     &kmsg.SASLHandshakeRequest{Version: 2, Mechanism: "PLAIN"},
	"lowercase":  &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "plain"},
	"scram":      &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"},
	"oauth":      &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"},
	"alice0":     saslMessage(0, "\x00alice\x00secret"),
	"alice1":     saslMessage(1, "\x00alice\x00secret"),
	"alice":      saslMessage(2, "\x00alice\x00secret"),
	"bob":        saslMessage(2, "\x00bob\x00secret"),
	"admin":      saslMessage(0, "\x00admin\x00secret"),
	"wrong":      saslMessage(2, "\x00alice\x00guess"),
	"first":      saslMessage(2, "n,,n=sam,r=abc"),
	"token":      saslMessage(2, "n,,n=id,r=abc,tokenauth=true"),
	"proof":      saslMessage(2, "c=biws,r=abc,p=AAAA"),
	// The token expires two seconds into a synctest bubble.
	"bearer": saslMessage(2, "n,,\x01auth=Bearer eyJhbGciOiJub25lIn0."+
		"eyJzdWIiOiJhIiwiZXhwIjo5NDY2ODQ4MDJ9.\x01\x01"),
	"forged":  saslMessage(2, "n,,\x01auth=Bearer e30.e30.\x01\x01"),
	"ack":     saslMessage(2, "\x01"),
	"cluster": &kmsg.DescribeClusterRequest{},
	"produce": &kmsg.ProduceRequest{Version: 3},
}

var loginBytes = map[string][]byte{
	"bare":      bareMessage("\x00alice\x00secret"),
	"barewrong": bareMessage("\x00alice\x00guess"),
	"unknown":   bareMessage("\x7f\x00\x00\x00\x00\x00\x00\x01\x00\x00"),
	"negative":  {0xff, 0xff, 0xff, 0xff}, "zero": {0, 0, 0, 0}, "huge": {0x7f, 0xff, 0xff, 0xff},
	"largest": {0, 8, 0, 0, 1}, "toolarge": {0, 8, 0, 1},
}

// In a script, a word sends and word=CODE also expects a response, with /LIFETIME if it has one.
// A duration sleeps, @DURATION checks the time, and a dot expects the end of the connection.
// PLAIN sessions last four seconds.
var loginScripts = []string{
	"plain=0 alice0=0 cluster=0",
	"versions=0 plain=0 alice1=0/4000 cluster=0 @0s",
	"versions99=UNSUPPORTED_VERSION versions=0 plain=0 alice=0/4000 versions=0",
	"plain0=0 bare= cluster=0 4s cluster .",
	"versions=0 versions . @0s", "versions=0 cluster .", "plain2 .",
	strings.Repeat("versions99=UNSUPPORTED_VERSION ", 8) + "versions99 .",
	"cluster . @0s", "produce .", "unknown .", "alice .",
	"plain=0 cluster=ILLEGAL_SASL_STATE . @0s", "plain=0 plain=ILLEGAL_SASL_STATE .",
	"plain=0 versions=ILLEGAL_SASL_STATE .", "plain=0 produce .",
	"negative . @0s", "zero . @0s", "huge . @0s", "toolarge . @0s", "largest . @30s", ". @30s",
	"plain=0 toolarge . @0s", "plain0=0 toolarge . @0s", "scram=0 first=0 . @30s",

	"lowercase=UNSUPPORTED_SASL_MECHANISM @100ms .",
	"plain=0 wrong=SASL_AUTHENTICATION_FAILED @100ms .", "plain0=0 barewrong . @100ms",
	"scram=0 first=0 proof=SASL_AUTHENTICATION_FAILED .",
	"scram=0 token=0 proof=SASL_AUTHENTICATION_FAILED .",
	"scram=0 first=0 cluster=ILLEGAL_SASL_STATE .",
	"oauth=0 forged=0 ack=SASL_AUTHENTICATION_FAILED .",
	"oauth=0 forged=0 cluster=ILLEGAL_SASL_STATE .",

	"oauth=0 bearer=0/2000 1999ms cluster=0 1ms cluster .",
	"plain=0 alice0=0 1m plain=0 alice=0/4000 3999ms cluster=0 1ms versions .",
	"plain=0 alice0=0 plain=0 alice0=0 999ms plain=ILLEGAL_SASL_STATE cluster=0 " +
		"1ms plain=0 alice0=0",
	"plain=0 alice0=0 alice=ILLEGAL_SASL_STATE cluster=0",
	"plain=0 alice0=0 plain=0 bob=SASL_AUTHENTICATION_FAILED .",
	"plain=0 alice0=0 plain=0 wrong=SASL_AUTHENTICATION_FAILED @100ms .",
	"plain=0 alice0=0 scram=0 first .", "plain=0 alice0=0 lowercase .",
	"plain=0 alice0=0 plain=0 cluster=ILLEGAL_SASL_STATE .",
}

const shortSessions = "listener.name.plaintext.plain.connections.max.reauth.ms=4000"

func loginInput(word string) []byte {
	if req := loginRequests[word]; req != nil {
		return kmsg.NewRequestFormatter().AppendRequest(nil, req, 0)
	}
	return loginBytes[word]
}

func (c *client) play(script string) {
	c.t.Helper()
	began := time.Now()
	for step := range strings.FieldsSeq(script) {
		word, want, answered := strings.Cut(step, "=")
		got := ""
		switch pause, err := time.ParseDuration(word); {
		case err == nil:
			time.Sleep(pause)
		case word[0] == '@':
			got = time.Since(began).String()
			want = word[1:]
		case word == ".":
			c.conn.SetReadDeadline(time.Now().Add(time.Minute))
			rest, err := io.ReadAll(c.conn)
			got = fmt.Sprint(rest, err)
			want = "[] <nil>"
		default:
			c.write(loginInput(word))
			if answered {
				got = c.loginOutcome(loginRequests[word])
			}
		}
		if got != want {
			c.t.Fatalf("%s: got %q", step, got)
		}
	}
}

func (c *client) loginOutcome(req kmsg.Request) string {
	if req == nil {
		size := []byte("none")
		io.ReadFull(c.conn, size)
		return strings.Trim(string(size), "\x00")
	}
	if req.GetVersion() == 99 {
		req = &kmsg.ApiVersionsRequest{}
	}
	resp := c.receive(req, 0)
	if r, ok := resp.(*kmsg.SASLAuthenticateResponse); ok && r.SessionLifetimeMillis != 0 {
		return fmt.Sprint(codeName(r.ErrorCode), "/", r.SessionLifetimeMillis)
	}
	return codeName(reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int()).String()
}

func TestLoginConversations(t *testing.T) {
	for _, script := range loginScripts {
		t.Run(script, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startInMemory(t, withLogin(t, "SASL_PLAINTEXT", shortSessions)...)
				dial(t, s).play(script)
			})
		})
	}
}

func TestEndlessSessionIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, withLogin(t, "SASL_SSL")...)
		dial(t, s).overTLS().play("plain=0 alice=0 5m plain=ILLEGAL_SASL_STATE cluster=0")
	})
}

func TestControllerListenerRequiresLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, withLogin(t, "PLAINTEXT,C:SASL_PLAINTEXT",
			"listeners=PLAINTEXT://127.0.0.1:0,C://127.0.0.1:0", "controller.listener.names=C",
			strings.Replace(plainUsers("secret"), ".plaintext.", ".c.", 1))...)
		for _, script := range []string{"cluster .", "versions=0 plain=0 alice=0 versions=0"} {
			conn, _ := s.node.Listeners[1].Sockets[0].(*testenv.Listener).Dial()
			(&client{t: t, conn: conn}).play(script)
		}
	})
}

// One broker has all four protocols, with two certificates and two sets of users.
func TestListenersHaveTheirOwnSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var settings []string
		for _, name := range []string{".b.", ".c.", ".d."} {
			for _, setting := range withLogin(t, "PLAINTEXT,B:SSL,C:SASL_PLAINTEXT,D:SASL_SSL") {
				settings = append(settings, strings.Replace(setting, ".plaintext.", name, 1))
			}
		}
		s := startInMemory(t, append(settings,
			"listeners=PLAINTEXT://127.0.0.1:0,B://127.0.0.1:0,C://127.0.0.1:0,D://127.0.0.1:0",
			"listener.name.d.sasl.enabled.mechanisms=PLAIN",
			strings.NewReplacer(".plaintext.", ".d.", "alice", "carol").Replace(plainUsers("x")),
		)...)
		certificates := map[string]bool{}
		for i, scripts := range [][]string{
			{"cluster=0"}, {"cluster=0"},
			{"cluster .", "scram=0", "plain=0 alice=0 cluster=0"},
			{"cluster .", "scram=UNSUPPORTED_SASL_MECHANISM .",
				"plain=0 alice=SASL_AUTHENTICATION_FAILED .", "plain=0 bob=0 cluster=0"},
		} {
			for _, script := range scripts {
				conn, _ := s.node.Listeners[i].Sockets[0].(*testenv.Listener).Dial()
				c := &client{t: t, conn: conn}
				if i%2 == 0 {
					c.play(script)
				} else {
					c.overTLS().play(script)
					leaf := c.conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
					certificates[string(leaf.Raw)] = true
				}
				conn.Close()
			}
		}
		equal(t, "certificates", fmt.Sprint(len(certificates)), "2")
	})
}

func TestPanicInALoginLogsNoSecret(t *testing.T) {
	s, lines := startGuarded(t, withLogin(t, "SASL_PLAINTEXT")...)
	s.node.Listeners[0].SASL.Start = func(string, bool) network.LoginStep { return nil }
	dial(t, s).play("plain=0 alice .")
	waitFor(t, "the line", func() bool { return lines.Count("connection panicked") == 1 })
	equal(t, "passwords in the log", fmt.Sprint(lines.Count("secret")), "0")
}

func TestUsersStoredInAnOpenBrokerCannotLogIn(t *testing.T) {
	dir := t.TempDir()
	s, stop := startStoppable(t, Options{Config: testConfig(t, dir)})
	planted := strings.ReplaceAll(plainUsers("x"), "secret", "guess")
	equal(t, "stored", dial(t, s).alter(brokerResource, "1", planted), "0 null")
	stop()
	s = startServerWith(t, Options{Config: testConfig(t, dir,
		withLogin(t, "SASL_PLAINTEXT", "connection.failed.authentication.delay.ms=0")...)})
	dial(t, s).play("plain=0 wrong=SASL_AUTHENTICATION_FAILED .")
	dial(t, s).play("plain=0 alice=0")
}

// idleFetch waits for a record in the topic "t".
func idleFetch(millis int32) kmsg.Request {
	return &kmsg.FetchRequest{
		Version: 4, ReplicaID: -1, MaxWaitMillis: millis, MinBytes: 1, MaxBytes: 1,
		Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1}}},
		},
	}
}

func TestResponsesInFlightSurviveTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, withLogin(t, "SASL_SSL", shortSessions, "create.topics=t:1:1")...)
		c := dial(t, s).overTLS()
		fetch := idleFetch(30_000)
		c.play("plain=0 alice0=0")
		id := c.send(fetch)
		c.play("3s plain")
		c.receive(fetch, id)
		c.receive(loginRequests["plain"], 0)
		c.play("alice=0/4000")
		id = c.send(fetch)
		c.play("5s cluster")
		c.receive(fetch, id)
		c.play(". @0s")
	})
}

// peersOf returns a function that sends requests to s under a host name, and its count of dials.
func peersOf(
	t *testing.T, s *Server, host string, cfg *config.Broker,
) (func(kmsg.Request) error, *int) {
	l := s.node.Listeners[0]
	dials := new(int)
	e := cluster.Endpoint{Name: l.Name, Protocol: l.Protocol, Host: host}
	pool := peer.NewPool(&peer.Dialer{
		Dial: func(context.Context, string, string) (net.Conn, error) {
			*dials++
			return l.Sockets[0].(*testenv.Listener).Dial()
		},
		Config: func() *config.Broker { return cfg },
	})
	t.Cleanup(pool.Close)
	return func(req kmsg.Request) error {
		_, err := pool.Request(t.Context(), e, req)
		return err
	}, dials
}

func TestPeersLogIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := withLogin(t, "SASL_SSL", shortSessions, "create.topics=t:1:1",
			"listener.name.plaintext.ssl.client.auth=required")
		s := startInMemory(t, settings...)
		send, dials := peersOf(t, s, "broker", s.node.Config())
		var requests sync.WaitGroup
		for range 2 { // the second request finds the session over and the first in flight
			requests.Go(func() {
				if err := send(idleFetch(6000)); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(5 * time.Second)
		}
		requests.Wait()
		if *dials != 2 {
			t.Errorf("%d connections, want 2", *dials)
		}
		send, _ = peersOf(t, s, "other", s.node.Config())
		err := send(idleFetch(0))
		if err == nil {
			t.Error("a certificate for another host was accepted")
		}
		send, _ = peersOf(t, s,
			"broker", testConfig(t, "/data", append(settings, plainUsers("x"))...))
		err = send(idleFetch(0))
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("wrong password: %v", err)
		}
	})
}

// A replayConn is a peer that sends fixed input and then closes its side.
type replayConn struct {
	net.Conn
	input  io.Reader
	output bytes.Buffer
}

func (c *replayConn) Read(b []byte) (int, error)  { return c.input.Read(b) }
func (c *replayConn) Write(b []byte) (int, error) { return c.output.Write(b) }

// FuzzBeforeLogin sends bytes to a SASL and to a TLS listener. The passwords of the seeds are wrong
// and their tokens lack the required scope, so no login may succeed.
func FuzzBeforeLogin(f *testing.F) {
	for _, script := range loginScripts {
		var input []byte
		for step := range strings.FieldsSeq(script) {
			word, _, _ := strings.Cut(step, "=")
			input = append(input, loginInput(word)...)
		}
		f.Add(input)
	}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		hello := &replayConn{input: strings.NewReader("")}
		tls.Client(hello, &tls.Config{ServerName: "broker", MaxVersion: version}).Handshake()
		f.Add(hello.output.Bytes())
	}
	var servers []*Server
	failures := make(firstLine, 1) // a recovered panic logs an error
	for _, protocol := range []string{"SASL_PLAINTEXT", "SASL_SSL"} {
		o := memoryStorage(f, withLogin(f, protocol, "connection.failed.authentication.delay.ms=0",
			strings.ReplaceAll(plainUsers("x"), "secret", "not-in-any-seed"),
			"sasl.oauthbearer.required.scope=not-in-any-seed")...)
		o.Listen = listenInMemory
		o.Logger = slog.New(slog.NewTextHandler(failures,
			&slog.HandlerOptions{Level: slog.LevelError}))
		servers = append(servers, startServerWith(f, o))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, s := range servers {
			near, far := net.Pipe()
			c := &replayConn{
				Conn: near, input: bytes.NewReader(slices.Concat(input, loginInput("cluster"))),
			}
			s.node.Listeners[0].Sockets[0].(*testenv.Listener).Offer(c)
			io.ReadAll(far) // until the broker closes
			if bytes.Contains(c.output.Bytes(), []byte(s.node.Image().ClusterID)) {
				t.Fatal("a request was served")
			}
		}
		select {
		case line := <-failures:
			t.Fatal(line)
		default:
		}
	})
}

// A firstLine keeps the first line that is logged to it.
type firstLine chan string

func (c firstLine) Write(b []byte) (int, error) {
	select {
	case c <- string(b):
	default:
	}
	return len(b), nil
}
