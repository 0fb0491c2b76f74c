package console

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/testenv"
)

// A forwardedPort is a console whose requests come from a container's gateway.
type forwardedPort struct {
	*Console
	log *testenv.LogBuffer
}

const forwarded = "http://localhost:19644"

func newForwardedPort(o Options) forwardedPort {
	log := new(testenv.LogBuffer)
	o.LoginLinks = true
	o.Logger = log.Logger(slog.LevelError)
	return forwardedPort{New(o), log}
}

func (p forwardedPort) get(url string, header ...string) *httptest.ResponseRecorder {
	return visit(p.Console, "172.17.0.1", url, header...)
}

func (p forwardedPort) post(url string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", url, nil)
	w := httptest.NewRecorder()
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	p.server.Handler.ServeHTTP(w, r)
	return w
}

// newLink asks for a link, and returns the last one in the log.
func (p forwardedPort) newLink() (link string) {
	p.post(forwarded + loginPath)
	for _, link = range regexp.MustCompile(`http://\S+`).FindAllString(p.log.String(), -1) {
	}
	return link
}

func (p forwardedPort) logIn(link string) (cookie string) {
	cookie, _, _ = strings.Cut(p.post(link).Header().Get("Set-Cookie"), ";")
	return cookie
}

func (p forwardedPort) admits(url string, header ...string) bool {
	return strings.Contains(p.get(url+"/ui/", header...).Body.String(), "User:ANONYMOUS at")
}

func TestLoginLinkWorksOnce(t *testing.T) {
	p := newForwardedPort(pageOptions())
	w := p.get(forwarded + "/ui/")
	if w.Code != 403 || !strings.Contains(w.Body.String(), loginPath) {
		t.Fatal(w.Code, w.Body)
	}
	link := p.newLink()
	if w := p.get(link); w.Code != 200 || w.Header().Get("Set-Cookie") != "" {
		t.Fatal("a preview:", w.Code, w.Header())
	}
	if p.post(link, "Sec-Fetch-Site", "same-site").Code != 403 || p.logIn(link+"A") != "" ||
		p.logIn(strings.Replace(link, "localhost", "other.example", 1)) != "" {
		t.Error("another site, token or host logs in")
	}
	cookie := p.logIn(link)
	if !p.admits(forwarded, "Cookie", cookie) || p.get(link, "Cookie", cookie).Code != 303 {
		t.Fatalf("cookie %q is refused", cookie)
	}
	if p.logIn(link) != "" || p.get(link).Code != 403 {
		t.Error("the link works twice")
	}
	name, _, _ := strings.Cut(cookie, "=")
	token := strings.TrimPrefix(p.newLink(), forwarded+loginPath)
	for what, admitted := range map[string]bool{
		"no cookie":    p.admits(forwarded),
		"the token":    p.admits(forwarded, "Cookie", name+"="+token),
		"another name": p.admits("http://other.example:19644", "Cookie", cookie),
		"a proxy":      p.admits(forwarded, "Cookie", cookie, "Via", "proxy"),
		"a restart":    newForwardedPort(pageOptions()).admits(forwarded, "Cookie", cookie),
		"profiles":     p.get(forwarded+"/debug/pprof/heap", "Cookie", cookie).Code != 403,
	} {
		if admitted {
			t.Error("admitted:", what)
		}
	}
	if second := p.logIn(p.newLink()); !p.admits(forwarded, "Cookie", second) ||
		!p.admits(forwarded, "Cookie", cookie) {
		t.Error("two browsers cannot both log in")
	}
}

func TestLinksAndSessionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newForwardedPort(pageOptions())
		cookie := p.logIn(p.newLink())
		first := p.newLink()
		for range 100 {
			p.newLink()
		}
		if n := p.log.Count(loginPath); n != 1+maxLinks || p.get(first).Code != 200 {
			t.Errorf("%d links, and the first has status %d", n, p.get(first).Code)
		}
		last := p.newLink()
		time.Sleep(linkLifetime)
		if p.logIn(last) != "" || !p.admits(forwarded, "Cookie", cookie) {
			t.Error("the link outlives its time, or the session does not")
		}
		time.Sleep(sessionLifetime - linkLifetime)
		if p.admits(forwarded, "Cookie", cookie) {
			t.Error("the session does not end")
		}
		for range maxSessions + 1 {
			time.Sleep(time.Second)
			cookie = p.logIn(p.newLink())
		}
		if n := len(p.authenticator.links.sessions); n != maxSessions ||
			!p.admits(forwarded, "Cookie", cookie) {
			t.Errorf("%d sessions, or the newest is refused", n)
		}
	})
}

func TestLoginLinksBypassNoLogin(t *testing.T) {
	for name, secure := range map[string]func(*Options){
		"Kafka's listeners": func(o *Options) { o.PagesOnly = true },
		"TLS":               func(o *Options) { o.TLS = new(tls.Config) },
		"no pages":          func(o *Options) { o.As = nil },
		"password": func(o *Options) {
			o.Authenticate = func(context.Context, string, string) (bool, error) {
				return false, nil
			}
		},
	} {
		o := pageOptions()
		secure(&o)
		p := newForwardedPort(o)
		if link := p.newLink(); link != "" || p.get(forwarded+loginPath).Code < 400 {
			t.Errorf("%s: link %q", name, link)
		}
	}
}
