package uitest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"oncelog/console/ui"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// A Browser requests the pages of a site, without a socket.
type Browser struct {
	Cluster survey.Cluster // the cluster that the pages ask
	Addr    string         // for Kafka clients; set by New
	Site    *ui.Site

	Principal string // the user that the pages see; it must be the user of Cluster

	t testing.TB
}

// New starts a single node with settings such as "key=value", and serves the pages that register
// adds.
func New(t testing.TB, register func(*ui.Site), settings ...string) *Browser {
	c := surveytest.Start(t, settings...)
	b := Over(t, c, register)
	b.Addr = c.Addrs[0]
	return b
}

// Over is like New for a cluster that exists, whose node 1 serves the pages.
func Over(t testing.TB, c survey.Cluster, register func(*ui.Site)) *Browser {
	b := &Browser{Cluster: c, Site: ui.NewSite(), Principal: "User:ANONYMOUS", t: t}
	b.Site.NodeID = 1
	register(b.Site)
	return b
}

func (b *Browser) caller() ui.Caller {
	return ui.Caller{
		Principal: b.Principal, Source: netip.AddrFrom4([4]byte{127, 0, 0, 1}), Local: true,
		Cluster: b.Cluster,
	}
}

// Do serves any request.
func (b *Browser) Do(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	b.Site.ServeHTTP(w, ui.WithCaller(r, b.caller()))
	return w
}

// Get returns the HTML of a page. The test fails unless the status is 200.
func (b *Browser) Get(url string) string {
	b.t.Helper()
	return b.get(url, "text/html")
}

// JSON decodes the data of a page into v. The test fails unless the status is 200.
func (b *Browser) JSON(url string, v any) {
	b.t.Helper()
	if err := json.Unmarshal([]byte(b.get(url, "application/json")), v); err != nil {
		b.t.Fatalf("GET %s: %v", url, err)
	}
}

func (b *Browser) get(url, accept string) string {
	b.t.Helper()
	r := httptest.NewRequest(http.MethodGet, url, nil)
	r.Header.Set("Accept", accept)
	w := b.Do(r)
	if w.Code != http.StatusOK {
		b.t.Fatalf("GET %s: status %d: %s", url, w.Code, w.Body)
	}
	return w.Body.String()
}

// Status returns the status and the JSON of a page that may fail.
func (b *Browser) Status(url string) (status int, body string) {
	r := httptest.NewRequest(http.MethodGet, url, nil)
	r.Header.Set("Accept", "application/json")
	w := b.Do(r)
	return w.Code, w.Body.String()
}

// Post runs an action with fields given as names and values. It returns the status, which is 200 on
// success, and the JSON of the ui.Done or of the error.
func (b *Browser) Post(action string, fields ...string) (status int, body string) {
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Add(fields[i], fields[i+1])
	}
	r := httptest.NewRequest(http.MethodPost, action, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Accept", "application/json")
	r.Header.Set(ui.TokenHeader, b.Site.Token(b.caller()))
	w := b.Do(r)
	return w.Code, w.Body.String()
}
