package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
)

const year = 365 * 24 * time.Hour

func view(set ...string) *config.Broker {
	b, _, err := config.Load(config.LoadOptions{
		Set: append([]string{"listeners=SSL://:0"}, set...),
	})
	return must(b, err).ForListener("SSL")
}

func bundle(id *Identity) string { return string(id.KeyPEM()) + string(id.CertPEM()) }

// queue is one end of a pipe that, like a socket, accepts writes while the peer is writing too.
type queue struct {
	net.Conn
	writes chan []byte
}

func (q queue) Write(p []byte) (int, error) {
	q.writes <- bytes.Clone(p)
	return len(p), nil
}

type session struct{ server, principal, suite string }

// connect performs a handshake. The property "host" overrides the name that the client expects.
func connect(s *Server, props properties) (session, error) {
	near, far := net.Pipe()
	out := queue{far, make(chan []byte, 16)} // more than a handshake has records
	client := tls.Client(near, ForHost(must(Client(props)), cmp.Or(props["host"], "localhost")))
	server := tls.Server(out, s.Config())
	var wg sync.WaitGroup
	var clientErr error
	wg.Go(func() {
		for p := range out.writes {
			_, _ = far.Write(p)
		}
		far.Close()
	})
	wg.Go(func() {
		clientErr = client.Handshake()
		near.Close()
	})
	err := server.Handshake()
	close(out.writes)
	_, _ = io.Copy(io.Discard, far)
	wg.Wait()
	if err := errors.Join(err, clientErr); err != nil {
		return session{}, err
	}
	state := client.ConnectionState()
	principal, err := s.Principal(server.ConnectionState())
	return session{
		state.PeerCertificates[0].Subject.CommonName, principal,
		tls.CipherSuiteName(state.CipherSuite),
	}, err
}

// site is a server whose keystore is a file with a certificate named "first".
type site struct {
	*Server
	t    *testing.T
	ca   *Identity
	file string
	log  bytes.Buffer
}

func newSite(t *testing.T, set ...string) *site {
	s := &site{t: t, ca: must(NewAuthority("ca", 9*year)), file: filepath.Join(t.TempDir(), "k")}
	s.write(s.file, s.issue("first", year))
	s.write(s.file+".ca", string(s.ca.CertPEM()))
	s.Server = must(NewServer(s.view(set...), slog.New(slog.NewTextHandler(&s.log, nil))))
	return s
}

func (s *site) view(set ...string) *config.Broker {
	stores := []string{keystoreFile + "=" + s.file, trustFile + "=" + s.file + ".ca"}
	return view(append(stores, set...)...)
}

func (s *site) issue(name string, validity time.Duration) string {
	return bundle(
		must(s.ca.Issue(pkix.Name{CommonName: name}, []string{"localhost", "::1"}, validity)))
}

func (s *site) write(name, text string) {
	now := time.Now()
	wantError(s.t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700),
		os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, now, now)), "")
}

func (s *site) connect(pairs ...string) (session, error) {
	props := properties{"ssl.ca.pem": string(s.ca.CertPEM())}
	for i := 0; i < len(pairs); i += 2 {
		props[pairs[i]] = pairs[i+1]
	}
	return connect(s.Server, props)
}

func (s *site) serves(want string) {
	s.t.Helper()
	if got, err := s.connect(); got.server != want {
		s.t.Errorf("certificate %q, %v; want %q", got.server, err, want)
	}
}

func (s *site) logged(n int, text string) {
	s.t.Helper()
	if strings.Count(s.log.String(), text) != n {
		s.t.Errorf("want %q %d times in\n%s", text, n, &s.log)
	}
}

func (s *site) scrape() (expiry time.Time, failing bool) {
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(s.Server)
	families := must(r.Gather())
	value := func(i int) int64 { return int64(families[i].Metric[0].Gauge.GetValue()) }
	return time.Unix(value(0), 0), value(1) == 1
}

func TestClientCertificates(t *testing.T) {
	forged := newSite(t).issue("Doe, J", year) // by another authority of the same name
	for auth, want := range map[string][5]string{
		"none":      {"ANONYMOUS", "ANONYMOUS", "ANONYMOUS", "ANONYMOUS", "ANONYMOUS"},
		"requested": {"ANONYMOUS", `User:doe\, j`, "no rule", "expired", "unknown authority"},
		"required":  {"provide a cert", `User:doe\, j`, "no rule", "expired", "unknown authority"},
	} {
		s := newSite(t, "ssl.client.auth="+auth, rulesKey+"=RULE:CN=(D.*)/$1/L")
		for i, identity := range []string{
			"", s.issue("Doe, J", year), s.issue("x", year), s.issue("Doe", -time.Hour), forged,
		} {
			if got, err := s.connect(chainInline, identity); err != nil {
				wantError(t, err, want[i])
			} else if !strings.HasSuffix(got.principal, want[i]) {
				t.Errorf("%s: %s, want %s", auth, got.principal, want[i])
			}
		}
	}
}

func TestClientVerifiesTheServer(t *testing.T) {
	const algorithm = "ssl.endpoint.identification.algorithm"
	s := newSite(t)
	for _, c := range [][]string{
		{"", "host", "::1"}, {"not ::2", "host", "::2"}, {"not first", "host", "first"},
		{"", "host", "other", algorithm, ""},
		{"unknown authority", trustInline, fixture("root.pem")},
		{"unknown authority", trustInline, fixture("root.pem"), algorithm, ""},
	} {
		_, err := s.connect(c[1:]...)
		wantError(t, err, c[0])
	}
}

func TestOnlyEnabledProtocolsAndSuitesAreUsed(t *testing.T) {
	_, err := newSite(t, protocolsKey+"=TLSv1.3").connect(protocolsKey, "TLSv1.2")
	wantError(t, err, "unsupported versions")
	const suite = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
	s := newSite(t, suitesKey+"=TLS_AES_256_GCM_SHA384,TLS_DHE_RSA_WITH_AES_256_GCM_SHA384,"+suite)
	if got, err := s.connect(); got.suite != suite {
		t.Error(got, err)
	}
	s.logged(2, "level=WARN")
	c := newSite(t, suitesKey+"=TLS_AES_128_GCM_SHA256").refresh().config
	wantError(t, c.VerifyConnection(tls.ConnectionState{
		Version: tls.VersionTLS13, CipherSuite: tls.TLS_CHACHA20_POLY1305_SHA256,
	}), "is not in")
}

func TestUnusableFilesNeverReplaceGoodOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		next := s.issue("second", year)
		for i, text := range []string{"", next[:100], next[:400], s.issue("old", -time.Hour)} {
			s.write(s.file, text)
			for range 2 {
				time.Sleep(rereadInterval)
				s.serves("first")
			}
			s.logged(i+1, "keeping the previous")
		}
		if _, failing := s.scrape(); !failing {
			t.Error("the metric shows no failure")
		}
		time.Sleep(rereadInterval)
		s.write(s.file, next)
		s.serves("first") // the writer may not have finished
		time.Sleep(settleTime)
		s.serves("second")
		if _, failing := s.scrape(); failing {
			t.Error("the metric still shows a failure")
		}
	})
}

// Kubernetes renames a link to a directory. Clients keep connecting meanwhile.
func TestSymlinkSwapIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		in := func(name string) string { return filepath.Join(filepath.Dir(s.file), name) }
		wantError(t, errors.Join(os.Remove(s.file), os.Symlink("..data/k", s.file)), "")
		s.write(in("a/k"), s.issue("a", year))
		s.write(in("b/k"), s.issue("b", year))
		for _, name := range []string{"a", "b"} {
			time.Sleep(rereadInterval)
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					_, err := s.connect()
					wantError(t, err, "")
				})
			}
			wantError(t, errors.Join(os.Symlink(name, in("new")),
				os.Rename(in("new"), in("..data"))), "")
			wg.Wait()
			time.Sleep(rereadInterval)
			s.serves(name)
		}
	})
}

func TestRemovedAuthorityIsNoLongerTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "ssl.client.auth=required")
		must(s.connect(keystoreFile, s.file))
		s.write(s.file+".ca", string(must(NewAuthority("ca", year)).CertPEM()))
		time.Sleep(rereadInterval)
		_, err := s.connect(keystoreFile, s.file)
		wantError(t, err, "unknown authority")
	})
}

func TestExpiryIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		if expiry, _ := s.scrape(); time.Until(expiry) != year {
			t.Error(expiry)
		}
		for _, d := range []time.Duration{year - time.Hour, time.Minute, time.Hour, time.Hour} {
			time.Sleep(d)
			s.scrape()
		}
		s.logged(1, "expires soon")
		s.logged(1, "has expired")
	})
}

func TestDynamicUpdatesAreChecked(t *testing.T) {
	s := newSite(t, "ssl.client.auth=requested")
	other := s.file + "2"
	moved := keystoreFile + "=" + other
	anyName := "ssl.allow.dn.changes=true"
	wantError(t, s.Check(s.view(moved)), "no such file")
	wantError(t, s.Update(s.view(moved)), "no such file")
	s.serves("first")
	wantError(t, s.Update(s.view()), "")
	wantError(t, s.Check(s.view("ssl.client.auth=required", trustFile+"=")), "public authority")
	wantError(t, s.Update(s.view(trustFile+"=")), "") // nor in two steps
	wantError(t, s.Check(s.view("ssl.client.auth=required", trustFile+"=")), "public authority")
	s.write(other, bundle(must(s.ca.Issue(pkix.Name{CommonName: "first"}, nil, year))))
	wantError(t, s.Check(s.view(moved)), `lacks the name "localhost"`)
	wantError(t, s.Check(s.view(moved, "ssl.allow.san.changes=true")), "")
	s.write(other, s.issue("second", year))
	wantError(t, s.Check(s.view(moved)), "subject would change")
	wantError(t, s.Check(s.view(moved, anyName)), "")
	s.serves("first")
	wantError(t, s.Update(s.view(moved)), "")
	s.serves("second")

	// Setting the same location again takes effect at once.
	s.write(other, s.issue("third", year))
	wantError(t, s.Check(s.view(moved, anyName)), "")
	s.serves("third")
}
