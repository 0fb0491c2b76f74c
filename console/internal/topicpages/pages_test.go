package topicpages

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/schema"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func register(s *ui.Site) { Register(s, new(schema.Library)) }

// post runs an action, and checks its status and a part of its answer.
func post(t testing.TB, b *uitest.Browser, status int, want, action string, fields ...string) {
	t.Helper()
	if got, body := b.Post(action, fields...); got != status || !strings.Contains(body, want) {
		t.Fatalf("%s %.200q: %d %s", action, fields, got, body)
	}
}

var colors = regexp.MustCompile(`<span class="json-\w+">([^<]*)</span>`)

func shows(t *testing.T, b *uitest.Browser, url string, parts ...string) {
	t.Helper()
	page := colors.ReplaceAllString(b.Get(url), "$1")
	for _, part := range parts {
		if !strings.Contains(page, part) {
			t.Errorf("%s lacks %q", url, part)
		}
	}
}

func commit(t testing.TB, c survey.Cluster, group, topic string) {
	surveytest.Commit(t, c, group, survey.TopicPartition{Topic: topic}, 0)
}

func TestLifeOfATopic(t *testing.T) {
	b := uitest.New(t, register, "log.retention.ms=60000000")
	shows(t, b, listPath, "No topics yet")
	create := listPath + "/create"
	post(t, b, 400, "INVALID_TOPIC", create, "name", "a/b")
	post(t, b, 400, "longer than", create, "name", strings.Repeat("a", 40000))
	post(t, b, 400, "partitions must be from 1", create, "name", "t", "partitions", "-1")
	post(t, b, 400, "name=value", create, "name", "t", "settings", "compact")
	post(t, b, 200, "Created", create, "name", "t", "partitions", "2",
		"settings", "\r\n segment.ms = 5000\r\n")
	post(t, b, 200, "Created", create, "name", "u")
	post(t, b, 400, "more than 2", partitionsPath+"/add?name=t", "total", "2")
	post(t, b, 200, "3 partitions", partitionsPath+"/add?name=t", "total", "3")
	post(t, b, 200, "offset 0", producePath+"?name=t", "partition", "0")
	post(t, b, 400, "has 0 to 2", producePath+"?name=t", "partition", "3")

	sources := func() map[string]string {
		var page settingsPage
		b.JSON(settingsPath+"?name=t", &page)
		found := map[string]string{}
		for _, s := range page.Settings.Items {
			found[s.Name] = s.Value + " " + s.Source
		}
		return found
	}
	post(t, b, 400, "INVALID_CONFIG", settingsPath+"/set?name=t&setting=flush.ms", "value", "x")
	post(t, b, 200, "", settingsPath+"/set?name=t&setting=flush.ms", "value", "7")
	if s := sources(); s["flush.ms"] != "7 topic" || s["segment.ms"] != "5000 topic" ||
		s["retention.ms"] != "60000000 broker" {
		t.Errorf("settings: %v", s)
	}
	post(t, b, 200, "", settingsPath+"/reset?name=t&setting=segment.ms")
	if s := sources()["segment.ms"]; s != "604800000 default" {
		t.Errorf("after a reset: %s", s)
	}
	shows(t, b, settingsPath+"?name=t", "this topic", "7\u00a0d")
	shows(t, b, partitionsPath+"?name=t", "partition=2")

	commit(t, b.Cluster, "reader", "t")
	commit(t, b.Cluster, "reader", "u")
	commit(t, b.Cluster, "other", "u")
	post(t, b, 200, "offset 0", producePath+"?name=u")
	post(t, b, 200, "offset 1", producePath+"?name=u")
	var groups groupsPage
	b.JSON(groupsPath+"?name=t", &groups)
	if groups.Groups.Total != 1 ||
		groups.Groups.Items[0].Lag.Records != 1 {
		t.Errorf("groups: %+v", groups.Groups)
	}
	shows(t, b, groupsPath+"?name=t", "/ui/groups/view?name=reader")
	var list listPage
	b.JSON(listPath+"?sort=-records", &list)
	if got := list.Topics.Items; len(got) != 2 || got[0].Name != "u" || got[0].Records != 2 ||
		got[0].Bytes <= got[1].Bytes || list.Internal != 1 {
		t.Errorf("list: %+v", list)
	}

	post(t, b, 400, "own state", listPath+"/delete?name=__consumer_offsets",
		"confirm", "__consumer_offsets")
	post(t, b, 400, "nothing was deleted", listPath+"/delete?name=t", "confirm", "u")
	post(t, b, 200, "Deleted", listPath+"/delete?name=t", "confirm", "t")
	for _, name := range []string{"t", "", "%ff/.."} {
		if status, body := b.Status(recordsPath + "?name=" + name); status != http.StatusNotFound {
			t.Errorf("%q: %d %s", name, status, body)
		}
	}
}

func TestOlderAndNewerLeadToTheSamePages(t *testing.T) {
	b := uitest.New(t, register)
	post(t, b, 200, "", listPath+"/create", "name", "t")
	for range 120 {
		post(t, b, 200, "", producePath+"?name=t")
	}
	for from, steps := range map[string]string{
		"":   "119-70 older 69-20 older 19-0 newer 69-20 newer 119-70",
		"60": "60-109 older 10-59 older 0-9 newer 10-59 newer 60-109 newer 110-119",
	} {
		url := recordsPath + "?name=t&from=" + from
		var page recordsPage
		for _, step := range strings.Fields(steps) {
			if next, ok := map[string]string{"older": page.Older, "newer": page.Newer}[step]; ok {
				url = next
				continue
			}
			page = recordsPage{}
			b.JSON(url, &page)
			first := page.Records[0].Offset
			last := page.Records[len(page.Records)-1].Offset
			if got := fmt.Sprint(first, "-", last); got != step {
				t.Fatalf("%s has %s, want %s", url, got, step)
			}
		}
		if page.Newer != "" {
			t.Errorf("the end leads to %s", page.Newer)
		}
	}
	shows(t, b, recordsPath+"?name=t&from=noon", "is not earliest", `value="noon"`)
}

func TestRecordsStayText(t *testing.T) {
	b := uitest.New(t, register)
	post(t, b, 200, "", listPath+"/create", "name", "t")
	large := "<script>" + strings.Repeat("x", recordBytes)
	produce := producePath + "?name=t"
	post(t, b, 200, "", produce, "key", "<i>", "value", large,
		"headers", "<b>=<u>\r\nnone\r\na: b=c\nid: hex 41 42")
	post(t, b, 200, "", produce, "key", "ff 00", "keys", "hex", "values", "null")
	post(t, b, 400, "clear one", produce, "value", "x", "values", "null")
	post(t, b, 400, "not JSON", produce, "value", "{", "values", "json")
	for _, url := range []string{
		recordsPath + "?name=t", recordPath + "?name=t&partition=0&offset=0",
	} {
		shows(t, b, url, "&lt;script&gt;", "&lt;i&gt;", "&lt;b&gt;", "&lt;u&gt;", "b=c", ">null<")
		if page := b.Get(url); strings.Contains(page, large[8:]) || strings.Contains(page, "<u>") {
			t.Errorf("%s is not cut or not escaped", url)
		}
	}
	shows(t, b, recordPath+"?name=t&partition=0&offset=0", "<code>AB</code>")
	shows(t, b, recordsPath+"?name=t&key=ff00&keys=hex", "tombstone", "Searched 2 offsets")
	w := b.Do(httptest.NewRequest("GET",
		downloadPath+"?name=t&partition=0&offset=0&part=value", nil))
	if w.Body.String() != large || w.Header().Get("Content-Type") != "application/octet-stream" ||
		w.Header().Get("Content-Disposition") != "attachment; filename=t-0-0-value.bin" {
		t.Errorf("download: %d bytes, %v", w.Body.Len(), w.Header())
	}
	if status, _ := b.Status(recordPath + "?name=t&partition=0&offset=2"); status != 404 {
		t.Errorf("a missing record: %d", status)
	}
}

func TestPastedSchemaWritesAndReads(t *testing.T) {
	b := uitest.New(t, register)
	post(t, b, 200, "", listPath+"/create", "name", "t")
	add := schemasPath + "/add?topic=t"
	produce := producePath + "?name=t"
	post(t, b, 400, "pasted:1:", add, "text", "message {")
	post(t, b, 200, "values=pasted%23M", add,
		"text", `syntax = "proto3"; message M { int32 n = 1; }`)
	post(t, b, 200, "", produce, "value", `{"n": 5}`, "values", "pasted#M")
	post(t, b, 200, "", produce, "value", "text")
	shows(t, b, recordsPath+"?name=t&values=pasted%23M", "{&#34;n&#34;: 5}", "Does not match",
		"74 65 78 74")
	shows(t, b, recordsPath+"?name=t", "{&#34;1&#34;: 5}")
	shows(t, b, produce, "M (pasted)")
	shows(t, b, schemasPath, "1 message")
	post(t, b, 200, "", schemasPath+"/remove?name=pasted")
	shows(t, b, recordsPath+"?name=t&values=pasted%23M", "no format or schema")
}

func BenchmarkPages(b *testing.B) {
	browser := uitest.New(b, register)
	for i := 0; i < 10_000; i += 1000 {
		var names []string
		for j := range 1000 {
			names = append(names, fmt.Sprint("t", i+j))
		}
		surveytest.NewTopics(b, browser.Cluster, 1, names...)
	}
	for i := range 5000 {
		commit(b, browser.Cluster, fmt.Sprint("g", i), fmt.Sprint("t", i%50))
	}
	post(b, browser, 200, "", listPath+"/create", "name", "wide", "partitions", "100")
	for i := range 20_000 {
		post(b, browser, 200, "", producePath+"?name=wide", "key", fmt.Sprint(i),
			"value", strings.Repeat("x", 500))
	}
	for _, url := range []string{
		listPath, listPath + "?sort=-size", recordsPath + "?name=wide",
		recordsPath + "?name=wide&key=7", groupsPath + "?name=t1", settingsPath + "?name=t1",
	} {
		b.Run(strings.TrimPrefix(url, "/ui/"), func(b *testing.B) {
			for b.Loop() {
				browser.Get(url)
			}
		})
	}
}
