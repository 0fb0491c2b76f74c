//go:build interop

package security

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/security/tlsconfig"
)

// httpsSettings returns the settings of the HTTP port, its CA and its certificate.
func httpsSettings(protocol, clientAuth string) (_ []string, ca, leaf *tlsconfig.Identity) {
	ca = orPanic(tlsconfig.NewAuthority("ca", time.Hour))
	leaf = orPanic(ca.Issue(pkix.Name{CommonName: "node"}, []string{"127.0.0.1"}, time.Hour))
	const ssl = "listener.name.http.ssl."
	return []string{
		"http.security.protocol=" + protocol, ssl + "client.auth=" + clientAuth,
		ssl + "keystore.type=PEM", ssl + "keystore.key=" + string(leaf.KeyPEM()),
		ssl + "keystore.certificate.chain=" + string(leaf.CertPEM()),
		ssl + "truststore.type=PEM", ssl + "truststore.certificates=" + string(ca.CertPEM()),
	}, ca, leaf
}

// expectHTTP returns the body. Status 0 stands for no response.
func (b *saslBroker) expectHTTP(config *tls.Config, path, user, password string, want int) string {
	b.t.Helper()
	req := orPanic(http.NewRequestWithContext(b.t.Context(), "GET", b.URL()+path, nil))
	if user != "" {
		req.SetBasicAuth(user, password)
	}
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		resp = &http.Response{Body: http.NoBody}
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		b.t.Errorf("%s as %q: status %d, %v, want %d", req.URL, user, resp.StatusCode, err, want)
	}
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func TestHTTPPortHasTheSameUsers(t *testing.T) {
	for protocol, scheme := range map[string]string{
		"SASL_SSL": "https:", "SASL_PLAINTEXT": "http:",
	} {
		settings, ca, _ := httpsSettings(protocol, "none")
		b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, settings...)
		trust := &tls.Config{RootCAs: ca.Pool()}
		b.expectHTTP(trust, "/healthz", "", "", 200)
		b.expectHTTP(trust, "/readyz", "", "", 200)
		b.expectHTTP(trust, "/metrics", "", "", 401)
		b.expectHTTP(trust, "/", "pat", "c4nary-pat", 200)
		b.expectHTTP(trust, "/", "sam", "c4nary-sam", 200)
		b.expectHTTP(trust, "/", "nobody", "c4nary-sam", 401)
		b.expectHTTP(trust, "/", "sam", strings.Repeat("x", 30<<10), 431)
		b.setSamsPassword("new")
		b.expectHTTP(trust, "/", "sam", "c4nary-sam", 401)
		metrics := b.expectHTTP(trust, "/metrics", "sam", "new", 200)
		b.Stop()
		if !strings.Contains(metrics, "oncelog_http_failed_logins_total 2\n") ||
			strings.Count(b.Log(), "HTTP login failed") != 1 ||
			!strings.HasPrefix(b.URL(), scheme) {
			t.Errorf("%s: want %s and two failures in one log line", b.URL(), scheme)
		}
	}
}

func TestHTTPProbesNeedNoCertificate(t *testing.T) {
	settings, ca, leaf := httpsSettings("SSL", "required")
	_, _, untrusted := httpsSettings("SSL", "required")
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, settings...)
	for _, c := range []struct {
		certificates   []tls.Certificate
		probe, metrics int
	}{
		{nil, 200, 403},
		{[]tls.Certificate{leaf.Certificate}, 200, 200},
		{[]tls.Certificate{untrusted.Certificate}, 0, 0},
	} {
		config := &tls.Config{
			RootCAs: ca.Pool(), Certificates: c.certificates,
			ClientSessionCache: tls.NewLRUClientSessionCache(1),
		}
		b.expectHTTP(config, "/readyz", "", "", c.probe)
		b.expectHTTP(config, "/metrics", "", "", c.metrics)
	}
}

func TestConsoleActsUnderTheUsersRights(t *testing.T) {
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, "http.security.protocol=SASL_PLAINTEXT",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:pat")
	orPanic(b.admin.CreateTopic(t.Context(), 1, 1, nil, "hidden"))
	b.expectHTTP(nil, "/ui/", "", "", 401)
	b.expectHTTP(nil, "/ui/", "sam", "c4nary-sam", 403)
	orPanic(b.admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:sam").AllowHosts().
		Clusters().Operations(kadm.OpDescribe)))
	for user, want := range map[string]struct{ topics, status int }{
		"pat": {1, 200}, "sam": {0, 403},
	} {
		req := orPanic(http.NewRequest("GET", b.URL()+"/ui/?format=json", nil))
		req.SetBasicAuth(user, "c4nary-"+user)
		page := orPanic(http.DefaultClient.Do(req))
		defer page.Body.Close()
		body := string(orPanic(io.ReadAll(page.Body)))
		req.Method = "POST"
		req.URL.Path = "/ui/nodes/elect"
		req.Header.Set("Oncelog-Token", page.Header.Get("Oncelog-Token"))
		change := orPanic(http.DefaultClient.Do(req))
		defer change.Body.Close()
		if !strings.Contains(body, fmt.Sprintf(`"topics":%d,`, want.topics)) ||
			change.StatusCode != want.status {
			t.Errorf("%s sees %s, and a change has status %d", user, body, change.StatusCode)
		}
	}
	b.Stop()
	if !regexp.MustCompile(`audit principal=User:sam .*oncelog-console.*AUTHORIZATION_FAILED`).
		MatchString(b.Log()) {
		t.Error(b.Log())
	}
}

func TestConsoleBesideALoginNeedsItAndAuditsEveryChange(t *testing.T) {
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file)
	b.expectHTTP(nil, "/metrics", "", "", 200)
	b.expectHTTP(nil, "/ui/", "", "", 401)
	call := func(method, path string, token string, into any) http.Header {
		req := orPanic(http.NewRequest(method, b.URL()+"/ui/"+path+"&format=json", nil))
		req.SetBasicAuth("sam", "c4nary-sam")
		req.Header.Set("Oncelog-Token", token)
		resp := orPanic(http.DefaultClient.Do(req))
		defer resp.Body.Close()
		body := orPanic(io.ReadAll(resp.Body))
		if resp.StatusCode != 200 {
			t.Fatalf("%s: %s", path, body)
		} else if into != nil {
			json.Unmarshal(body, into)
		}
		return resp.Header
	}
	token := call("GET", "?", "", nil).Get("Oncelog-Token")
	call("POST", "topics/create?name=t", token, nil)
	call("POST", "topics/produce?name=t&value=c4nary", token, nil)
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 1, -1)
	orPanic(b.admin.CommitOffsets(t.Context(), "g", offsets))
	for _, to := range []string{"earliest", "latest", "earliest"} {
		var preview struct{ Plan string }
		call("GET", "groups/preview?name=g&to="+to, "", &preview)
		call("POST", "groups/move?name=g&plan="+url.QueryEscape(preview.Plan), token, nil)
	}
	b.Stop()
	for pattern, want := range map[string]int{
		"action=/ui/topics/produce name=t": 1, "action=/ui/groups/move name=g": 3,
		"oncelog-console api=OffsetCommit group=g": 3, "c4nary": 0,
	} {
		line := regexp.MustCompile("audit principal=User:sam .*" + pattern)
		if lines := line.FindAllString(b.Log(), -1); len(lines) != want {
			t.Errorf("%d lines with %q, want %d", len(lines), pattern, want)
		}
	}
	b = startSASLBroker(t, "file:"+newTokenIssuer(t).file, "http.security.protocol=PLAINTEXT")
	b.expectHTTP(nil, "/ui/", "", "", 200)
}

func TestConsoleKnowsCertificatesAndCanBeOff(t *testing.T) {
	settings, ca, leaf := httpsSettings("SSL", "requested")
	b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, settings...)
	config := &tls.Config{RootCAs: ca.Pool()}
	if page := b.expectHTTP(config, "/ui/", "root", "x", 200); strings.Contains(page, "User:") {
		t.Error(page)
	}
	config = &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{leaf.Certificate}}
	if page := b.expectHTTP(config, "/ui/", "", "", 200); !strings.Contains(page, "User:CN=node") {
		t.Error(page)
	}
	b = startSASLBroker(t, "file:"+newTokenIssuer(t).file, "http.console.enable=false")
	b.expectHTTP(nil, "/ui/", "", "", 404)
	b.expectHTTP(nil, "/metrics", "", "", 200)
}
