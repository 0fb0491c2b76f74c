package ui_test

import (
	"cmp"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
)

// shelf is a site with a list of names, each of which can be renamed.
type shelf struct {
	*uitest.Browser
	names []string
}

func newShelf(t *testing.T, names ...string) *shelf {
	s := &shelf{names: names}
	s.Browser = uitest.Over(t, nil, func(site *ui.Site) {
		ui.Get(site, ui.Root, s.load, s.render)
		ui.Post(site, "/ui/rename", s.rename)
	})
	return s
}

func (s *shelf) load(r *ui.Request) (ui.List[string], error) {
	return ui.Paginate(r, s.names, ui.Listing[string]{
		Text:  func(name string) string { return name },
		Sorts: map[string]func(a, b string) int{"name": cmp.Compare[string]}, Default: "name",
	}), nil
}

func (s *shelf) render(r *ui.Request, list ui.List[string]) ui.View {
	return ui.View{Title: r.Param("title"), Body: ui.Table[string]{
		Label: "Names", Columns: []ui.Column[string]{
			{Title: "Name", Sort: "name", Cell: ui.Name},
			{Cell: func(name string) g.Node {
				return r.Dialog(ui.URL("/ui/rename", "name", name), "Rename", ui.Field{Name: "to"})
			}},
		},
	}.Paged(r, list)}
}

func (s *shelf) rename(r *ui.Request) (ui.Done, error) {
	i := slices.Index(s.names, r.Param("name"))
	to := r.Param("to")
	if i < 0 {
		return ui.Done{}, kerr.GroupIDNotFound
	}
	if strings.Contains(to, " ") {
		return ui.Done{}, ui.Errorf(http.StatusBadRequest, "no spaces")
	}
	s.names[i] = to
	return ui.Done{Message: "Renamed to " + to}, nil
}

// formOf returns the action and the hidden fields of the first form whose tag starts with prefix.
func formOf(page, prefix string) (action string, fields url.Values) {
	_, form, _ := strings.Cut(page, "<form "+prefix)
	form, _, _ = strings.Cut(form, "</form>")
	fields = url.Values{}
	for _, m := range regexp.MustCompile(`name="(_\w+)" value="(.*?)"`).FindAllStringSubmatch(
		form, -1) {
		fields.Set(m[1], html.UnescapeString(m[2]))
	}
	return html.UnescapeString(strings.Split(form, `"`)[1]), fields
}

func (s *shelf) submit(
	action string, fields url.Values, header ...string,
) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", action, strings.NewReader(fields.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return s.Do(r)
}

func TestAnyNameIsShownAsTextAndComesBackUnchanged(t *testing.T) {
	for name, shown := range map[string]string{
		`<script>"'&`: "&lt;script&gt;&#34;&#39;&amp;", "../a?b#c": "../a?b#c",
		"a\r\n\x00\xff\u202e": `a\r\n\x00\xff\u202e`, strings.Repeat("\xff", 32767): `\xff…`,
	} {
		s := newShelf(t, name)
		page := s.Get(ui.URL(ui.Root, "title", name))
		action, fields := formOf(page, `method="post"`)
		fields.Set("to", "plain")
		w := s.submit(action, fields)
		next := w.Header().Get("Location")
		if !strings.Contains(page, shown+"</bdi>") || s.names[0] != "plain" ||
			len(action)+len(next) > 1000 || !strings.Contains(s.Get(next), shown+"</bdi></h1>") {
			t.Errorf("%.20q: status %d for %.100s, then %.100s", name, w.Code, action, next)
		}
		_, kept := formOf(page, `class="query"`)
		if query := kept.Encode(); len(query) > 1000 ||
			!strings.Contains(s.Get(ui.Root+"?q=p&"+query), shown+"</bdi></h1>") {
			t.Errorf("%.20q: the search loses it: %.100s", name, query)
		}
	}
	if status, _ := newShelf(t).Status("/ui/?_ref=forgotten"); status != http.StatusGone {
		t.Error("an unknown shortcut has status", status)
	}
}

func TestAChangeNeedsTheTokenAndTheSameOrigin(t *testing.T) {
	s := newShelf(t, "a")
	action, fields := formOf(s.Get(ui.Root), `method="post"`)
	fields.Set("to", "forged")
	token := fields.Get("_token")
	for _, c := range [][]string{
		{""}, {"wrong"}, {s.Site.Token(ui.Caller{Principal: "User:other"})},
		{ui.NewSite().Token(ui.Caller{Principal: "User:ANONYMOUS"})},
		{token, "Sec-Fetch-Site", "same-site"}, {token, "Origin", "http://other.example"},
	} {
		fields.Set("_token", c[0])
		w := s.submit(action, fields, c[1:]...)
		if w.Code != http.StatusForbidden || strings.Contains(w.Body.String(), "forged") {
			t.Errorf("%q: status %d: %s", c, w.Code, w.Body)
		}
	}
	if status, _ := s.Status(action + "&to=b&_token=" + token); status != 405 || s.names[0] != "a" {
		t.Fatalf("GET: status %d, names %q", status, s.names)
	}
	r := httptest.NewRequest("POST", "/ui/rename", strings.NewReader(`{"name": "a", "to": 7}`))
	r.Header.Set("Content-Type", "application/json")
	head := s.Do(httptest.NewRequest("HEAD", ui.Root, nil))
	r.Header.Set(ui.TokenHeader, head.Header().Get(ui.TokenHeader))
	if w := s.Do(r); w.Body.String() != `{"message":"Renamed to 7"}`+"\n" {
		t.Error(w.Code, w.Body)
	}
}

func TestAFormLeadsToANoticeOrBackToItsValues(t *testing.T) {
	s := newShelf(t, "a")
	action, fields := formOf(s.Get(ui.Root), `method="post"`)
	fields.Set("to", "b c")
	if w := s.submit(action, fields); w.Code != 400 || !regexp.MustCompile(
		`(?s)data-open.*No spaces\..*value="b c"`).MatchString(w.Body.String()) {
		t.Error(w.Code, w.Body)
	}
	fields.Set("to", "<b>")
	fields.Set("_page", "//other.example/ui/?q=b")
	w := s.submit(action, fields)
	r := httptest.NewRequest("GET", w.Header().Get("Location"), nil)
	r.AddCookie(w.Result().Cookies()[0])
	if next := s.Do(r); r.RequestURI != "/ui/?q=b" || next.Result().Cookies()[0].MaxAge >= 0 ||
		!strings.Contains(next.Body.String(), "Renamed to &lt;b&gt;") {
		t.Error(r.RequestURI, next.Body)
	}
	if status, body := s.Post(action, "to", "c"); status != http.StatusNotFound {
		t.Error(status, body)
	}
	if status, body := s.Post(action, "to", strings.Repeat("x", 4<<20)); status != 413 {
		t.Error(status, body)
	}
}

func TestListsAreSearchedSortedAndPaged(t *testing.T) {
	s := newShelf(t)
	for i := range 120 {
		s.names = append(s.names, fmt.Sprintf("N%03d", 119-i))
	}
	for query, want := range map[string]string{
		"": "1/3 of 120: 50 [N000]", "page=3": "3/3 of 120: 20 [N100]",
		"page=99&sort=-name": "3/3 of 120: 20 [N019]", "page=-1&sort=x": "1/3 of 120: 50 [N000]",
		"q=+n11": "1/1 of 10: 10 [N110]", "q=z&page=2": "1/1 of 0: 0 []",
	} {
		var l ui.List[string]
		s.JSON(ui.Root+"?"+query, &l)
		if got := fmt.Sprintf("%d/%d of %d: %d %v", l.Page, l.Pages, l.Matches, len(l.Items),
			l.Items[:min(len(l.Items), 1)]); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := uitest.Over(t, nil, func(s *ui.Site) {
			ui.Get(s, ui.Root, func(r *ui.Request) (int, error) {
				<-r.Context().Done()
				return 0, r.Context().Err()
			}, nil)
		})
		statuses := make([]int, 9)
		var requests sync.WaitGroup
		for i := range statuses {
			requests.Go(func() { statuses[i], _ = b.Status(ui.Root) })
			synctest.Wait()
		}
		requests.Wait()
		if statuses[7] != 504 || statuses[8] != 503 {
			t.Error(statuses)
		}
	})
}

func TestValuesAreReadable(t *testing.T) {
	for want, node := range map[string]g.Node{
		"999": ui.Number(999), "1,234,567": ui.Number(1234567), "1023 B": ui.Bytes(1023),
		"1.0 MiB": ui.Bytes(1<<20 - 1), "8.0 EiB": ui.Bytes(int64(1<<63 - 1)),
		"59 s": ui.Duration(time.Minute - 1), "1 h": ui.Duration(time.Hour + time.Second),
		"2 d 1 h": ui.Duration(49 * time.Hour), "No way.": g.Text(ui.Sentence("no way")),
		"log.dirs is empty.": g.Text(ui.Sentence("log.dirs is empty.")),
	} {
		if got := strings.ReplaceAll(fmt.Sprint(node), "\u00a0", " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
