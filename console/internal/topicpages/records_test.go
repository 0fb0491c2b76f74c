package topicpages

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/internal/recordline"
	"oncelog/protocol"
	"oncelog/schema"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func send(t testing.TB, b *uitest.Browser, records ...survey.Record) {
	t.Helper()
	for _, rec := range records {
		if _, err := survey.Produce(t.Context(), b.Cluster, "t", rec); err != nil {
			t.Fatal(err)
		}
	}
}

func withTopic(t testing.TB, partitions int32) *uitest.Browser {
	b := uitest.New(t, register)
	surveytest.NewTopics(t, b.Cluster, partitions, "t", "u")
	return b
}

func TestNeedleFindsWhatAPersonMeans(t *testing.T) {
	for _, test := range [][3]string{
		{"PAID", `{"a":"unpaid, Paid"}`, "paid|Paid"},
		{`"a": [ 1`, `{"a":[1,2]}`, `"a":[1`},
		{`"a":1`, "{\"a\" :\n 1}", "\"a\" :\n 1"},
		{"a b", "ab a\n\tb", "a\n\tb"},
		{"ZOË/😀", `zo\u00eb\/\ud83d\ude00!`, `zo\u00eb\/\ud83d\ude00`},
		{"u00e", `zo\u00eb`, "u00e"},
		{"K", "\xff\u212a", "\u212a"},
		{"οδος", "ΟΔΟΣ", "ΟΔΟΣ"},
		{`"id":7`, `{"body":"{\"id\":7}"}`, `\"id\":7`},
		{`c:\users`, `"C:\\Users"`, `C:\\Users`},
		{" ", "a b", ""},
	} {
		var got []string
		for _, s := range newNeedle(test[0]).find(test[1], maxMarks) {
			got = append(got, test[1][s.start:s.end])
		}
		if strings.Join(got, "|") != test[2] {
			t.Errorf("%q in %q: %q", test[0], test[1], got)
		}
	}
}

func TestSearchCoversWhatIsShown(t *testing.T) {
	b := withTopic(t, 1)
	post(t, b, 200, "", schemasPath+"/add", "name", "s.avsc", "text", `{"type": "record",
		"name": "R", "fields": [{"name": "total", "type": "long"}, {"name": "by", "type": "string"}]}`)
	post(t, b, 200, "", producePath+"?name=t", "value", `{"total": 4711, "by": "ada"}`,
		"values", "s.avsc")
	send(t, b, survey.Record{Key: []byte("Ada")},
		survey.Record{Headers: []protocol.Header{{Key: "user", Value: []byte("ada")}}},
		survey.Record{Value: []byte(strings.Repeat("x", 1<<19) + "<ada>")})
	for query, want := range map[string]string{
		"q=ada": "3value 2header 1key 0value", "q=ada&from=1": "1key 2header 3value",
		"q=ada&in=keys": "1key", "q=ada&in=values": "3value 0value", "q=user:ada": "2header",
		"q=ada&in=headers": "2header", "q=ada&in=key": "", "q=Ada&in=key": "1", "q=4711": "",
		`q="total":4711&values=s.avsc`: "0value, not 3",
	} {
		var page recordsPage
		b.JSON(recordsPath+"?name=t&"+query, &page)
		var found []string
		for _, rec := range page.Records {
			found = append(found, fmt.Sprint(rec.Offset))
			if rec.Found != nil {
				found[len(found)-1] += rec.Found.In
			}
		}
		got := strings.Join(found, " ")
		if u := page.Search.Undecoded; u != nil {
			got += fmt.Sprint(", not ", u.Offset)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	shows(t, b, recordsPath+"?name=t&q=ada", "<mark>Ada</mark>", "x&lt;<mark>ada</mark>&gt;",
		"Searched 4 offsets and found 4 records.")
	shows(t, b, recordsPath+"?name=t&q=zzz&values=s.avsc",
		"could not be decoded", "No record matches")
	shows(t, b, recordsPath+"?name=t&q=a&in=x", "In must be")
}

var tags = regexp.MustCompile(`<[^>]*>`)

func rendered(n g.Node) (markup, text string) {
	markup = fmt.Sprint(n)
	content, _, _ := strings.Cut(markup, `<div class="actions`)
	return markup, html.UnescapeString(tags.ReplaceAllString(content, ""))
}

// A document's text is the JSON that it was made from, even if that is cut or very large.
func FuzzDocument(f *testing.F) {
	for _, seed := range []string{
		`{"a":1e400,"a":[9007199254740993,-0.10,{}],"<b>":"\"}[\\","":null}`, `"[`, `]}{"a":"\`, `7`,
		strings.Repeat("[", 5000) + strings.Repeat("]", 5000),
		"[" + strings.Repeat("1,", 9000) + "1]",
	} {
		f.Add(seed, "a")
	}
	f.Fuzz(func(t *testing.T, text, sought string) {
		codec, _ := new(schema.Library).Codec("", schema.Text)
		s := codec.Show(t.Context(), []byte(text), recordBytes)
		s.Format = schema.JSON
		if _, got := rendered(paint(s, newNeedle(sought))); got != s.Text {
			t.Fatalf("painted as %.200q", got)
		}
		markup, got := rendered(document(s, newNeedle(sought)))
		if bare := strings.NewReplacer(" ", "", "\n", "", "\t", "", "\r", ""); bare.Replace(got) !=
			bare.Replace(s.Text) || json.Valid([]byte(s.Text)) && !json.Valid([]byte(got)) {
			t.Fatalf("shown as %.200q", got)
		}
		depth := 0
		for _, tag := range tags.FindAllString(markup, -1) {
			if strings.HasPrefix(tag, "<details") {
				depth++
			} else if tag == "</details>" {
				depth--
			}
			if depth > maxTreeDepth || strings.Count(tag, "<") > 1 {
				t.Fatalf("%s at depth %d", tag, depth)
			}
		}
		if lines := strings.Count(markup, "<code>"); lines > maxTreeLines {
			t.Fatalf("%d lines", lines)
		}
	})
}

func TestLargeDocumentStartsFolded(t *testing.T) {
	text := `{"a":[` + strings.Repeat(`{"n":1},`, 30) + `{"m":1,"n":[2,"x"]}],"b":{"c":{"cut":1,`
	markup, _ := rendered(document(schema.Shown{Format: schema.JSON, Text: text}, newNeedle("x")))
	var got []string
	for _, m := range regexp.MustCompile(`<details( open)?><summary data-folded="(.*?)"`).
		FindAllStringSubmatch(markup, -1) {
		got = append(got, m[2]+m[1])
	}
	want := "… open|… ] 31 items open|" + strings.Repeat("… } 1 field|", 30) +
		"&#34;m&#34;: 1, … } 2 fields open|… ] 2 items open|… open|…"
	if strings.Join(got, "|") != want {
		t.Errorf("folds: %q", got)
	}
}

func TestFormatIsRememberedForItsTopic(t *testing.T) {
	b := withTopic(t, 1)
	post(t, b, 200, "", schemasPath+"/add", "name", "a:b|c.avsc", "text", `"string"`)
	var cookie *http.Cookie
	visit := func(query, want string) {
		t.Helper()
		r := httptest.NewRequest("GET", recordsPath+"?"+query, nil)
		if cookie != nil {
			r.AddCookie(cookie)
		}
		w := b.Do(r)
		for _, cookie = range w.Result().Cookies() {
		}
		selected := regexp.MustCompile(`value="([^"]+)" selected`).FindAllStringSubmatch(
			w.Body.String(), -1)
		if got := selected[0][1] + " " + selected[1][1]; got != want {
			t.Errorf("%s shows %s, want %s", query, got, want)
		}
	}
	visit("name=t&keys=hex&values=a:b|c.avsc&remember=true", "hex a:b|c.avsc")
	visit("name=u", "auto auto")
	visit("name=u&keys=text&remember=true", "text auto")
	visit("name=t&keys=number", "number a:b|c.avsc") // as from a link
	visit("name=t", "hex a:b|c.avsc")
	post(t, b, 200, "", schemasPath+"/remove", "name", "a:b|c.avsc")
	visit("name=t", "hex auto")
	visit("name=t&keys=auto&values=auto&remember=true", "auto auto")
	visit("name=t", "auto auto")
	visit("name=u", "text auto")
}

func TestTailAndStatesAsJSON(t *testing.T) {
	b := withTopic(t, 1)
	var first, second recordsPage
	b.JSON(recordsPath+"?name=t&live=true", &first)
	w := surveytest.NewWriter(t, b.Cluster, "a")
	w.Write(survey.TopicPartition{Topic: "t"}, tailRecords+5)
	b.JSON(first.Newer, &second)
	if len(second.Records) != tailRecords || second.Skipped != 5 {
		t.Fatalf("%d records, %d skipped", len(second.Records), second.Skipped)
	}
	b.JSON(second.Older, &first)
	if len(first.Records) != 5 {
		t.Errorf("%s has %d records", second.Older, len(first.Records))
	}
	pending := stateOf(second.Records[0].Record).Pending
	if err := w.Abort(); err != nil {
		t.Fatal(err)
	}
	var states map[string]state
	b.JSON(statesPath+"?name=t&records="+pending, &states)
	if got := fmt.Sprint(states[pending]); got != "{[{bad aborted}] }" {
		t.Errorf("%s is now %s", pending, got)
	}
	for query, want := range map[string]int{
		"t&records=0:1": 400, "t&records=0:1:2:<b>": 400, "t&records=9:-1:2:open": 200, "x": 404,
	} {
		if status, body := b.Status(statesPath + "?name=" + query); status != want {
			t.Errorf("%s: %d %s", query, status, body)
		}
	}
}

func TestTableOfATopologyHidesItsBookkeeping(t *testing.T) {
	b := withTopic(t, 1)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.TransactionalID("lane"),
		kgo.DefaultProduceTopic("t"),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := errors.Join(client.BeginTransaction(), client.ProduceSync(t.Context(),
		kgo.KeyStringRecord("a", "1"),
		kgo.KeyStringRecord("\x00batch", "{}")).FirstErr()); err != nil {
		t.Fatal(err)
	}
	send(t, b, survey.Record{Key: []byte("\x00batch")}) // no topology writes outside a transaction
	for query, want := range map[string]int{"": 2, "&markers=false": 2, "&markers=true": 3} {
		var page recordsPage
		b.JSON(recordsPath+"?name=t"+query, &page)
		if len(page.Records) != want {
			t.Errorf("%q: %d records", query, len(page.Records))
		}
	}
	shows(t, b, recordsPath+"?name=t", "topology&#39;s table", "oncelog consume t")
}

// awkward has what a form, a text format or a limit of the pages would change.
func awkward() []survey.Record {
	many := make([]protocol.Header, 1200)
	many[1100] = protocol.Header{Key: "\xff\x00", Value: []byte{}}
	return []survey.Record{
		{Partition: 1, Key: []byte{}, Headers: many},
		{Partition: 1, Key: []byte("\xff\r\n"), Value: []byte("{ \"a\": 1.0 }\r\n")},
		{Partition: 1, Value: make([]byte, 2<<20), Compression: "zstd"},
	}
}

func content(key, value []byte, headers []protocol.Header) []any {
	return []any{key, value, append([]protocol.Header{}, headers...)}
}

func TestSendAgainCopiesEveryByte(t *testing.T) {
	b := withTopic(t, 3)
	send(t, b, awkward()...)
	for i, want := range awkward() {
		from := fmt.Sprint(resendPath, "?name=t&partition=1&offset=", i)
		post(t, b, 200, fmt.Sprint("as offset ", i+3, " of t-1"), from)
		post(t, b, 200, "of u-2", from, "to", " u", "toPartition", "2")
		got, err := survey.ReadWholeRecord(t.Context(), b.Cluster,
			survey.TopicPartition{Topic: "u", Partition: 2}, int64(i))
		if err != nil || !reflect.DeepEqual(content(got.Key, got.Value, got.Headers),
			content(want.Key, want.Value, want.Headers)) {
			t.Errorf("record %d differs: %v", i, err)
		}
	}
	action := html.UnescapeString(regexp.MustCompile(resendPath + `[^"]*`).FindString(
		b.Get(recordPath + "?name=t&partition=1&offset=1")))
	post(t, b, 200, fmt.Sprint("of u-", protocol.KeyPartition(awkward()[1].Key, 3)),
		action, "to", "u")
	post(t, b, 409, "another record", action, "offset", "0")
	post(t, b, 404, "no topic", action, "to", "v")
	post(t, b, 400, "has 0 to 2", action, "toPartition", "3")
	w := surveytest.NewWriter(t, b.Cluster, "a")
	w.Write(survey.TopicPartition{Topic: "t"}, 1)
	if err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	post(t, b, 400, "marker", resendPath+"?name=t&partition=0&offset=1")
	post(t, b, 400, "own state", action, "to", "__transaction_state")
}

func TestExportIsTakenBackUnchanged(t *testing.T) {
	b := withTopic(t, 2)
	send(t, b, awkward()...)
	var page exportPage
	b.JSON(exportPath+"?name=t", &page)
	lines := strings.SplitAfter(b.Get(page.File), "\n")
	if len(lines) != 4 || lines[3] != "" || page.Offsets != 3 {
		t.Fatalf("%d lines for %d offsets", len(lines), page.Offsets)
	}
	for i, want := range awkward() {
		got, err := recordline.Parse([]byte(lines[i]))
		if err != nil || got.Offset != int64(i) || !reflect.DeepEqual(
			content(got.Key, got.Value, got.Headers), content(want.Key, want.Value, want.Headers)) {
			t.Errorf("record %d differs: %v", i, err)
		}
	}
	post(t, b, 200, "", schemasPath+"/add", "name", "s.avsc", "text", `"long"`)
	post(t, b, 200, "", producePath+"?name=u", "value", "4711", "values", "s.avsc")
	shows(t, b, exportFilePath+"?name=u&values=s.avsc&q=47", `"value":4711,"valueBase64":"zkk="}`)
	if status, body := b.Status(exportFilePath + "?name=t&values=s.avsc&q=47"); status != 400 {
		t.Errorf("a search in records that do not decode: %d %.200s", status, body)
	}
	if file := b.Get(exportFilePath + "?name=t&from=1&until=1"); file != "" {
		t.Errorf("an empty range has %.200s", file)
	}
	shows(t, b, exportPath+"?name=t&until=noon", "is not earliest", `value="noon"`)
}

func TestExportHasAbortedRecordsOnlyIfAsked(t *testing.T) {
	b := withTopic(t, 1)
	w := surveytest.NewWriter(t, b.Cluster, "a")
	w.Write(survey.TopicPartition{Topic: "t"}, 1)
	if err := w.Abort(); err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]bool{
		"": false, "false": false, "0": false, "No": false, "true": true, "yes": true,
	} {
		query := "?name=t&uncommitted=" + value
		file := b.Get(exportFilePath + query)
		form := b.Get(exportPath + query)
		if strings.Contains(file, "aborted") != want || strings.Contains(form, " checked") != want {
			t.Errorf("uncommitted=%s exports %q, or its checkbox is wrong", value, file)
		}
	}
}

func TestExportThatFailsNeverLooksComplete(t *testing.T) {
	b := withTopic(t, 2)
	send(t, b, survey.Record{Partition: 0}, survey.Record{Partition: 1})
	denied := func(partition int32) (*http.Response, []byte, error) {
		c := survey.ClusterFunc(
			func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
				resp, err := b.Cluster.Request(ctx, node, req)
				if f, ok := resp.(*kmsg.FetchResponse); ok &&
					f.Topics[0].Partitions[0].Partition == partition {
					f.Topics[0].Partitions[0].ErrorCode = kerr.TopicAuthorizationFailed.Code
				}
				return resp, err
			})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b.Site.ServeHTTP(w, ui.WithCaller(r, ui.Caller{Cluster: c}))
		}))
		defer server.Close()
		resp, err := http.Get(server.URL + exportFilePath + "?name=t")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return resp, body, err
	}
	resp, _, _ := denied(0)
	if resp.StatusCode != 403 || resp.Header["Content-Disposition"] != nil {
		t.Errorf("a failure at the start: %s, %v", resp.Status, resp.Header)
	}
	_, body, err := denied(1)
	if _, last, _ := bytes.Cut(body, []byte("\n")); !errors.Is(err, io.ErrUnexpectedEOF) ||
		!bytes.HasPrefix(last, []byte("THIS EXPORT IS INCOMPLETE. Partition 1: TOPIC_AUTH")) {
		t.Errorf("a later failure: %q, %v", body, err)
	}

	var file bytes.Buffer // as it is if the broker is killed
	(&lineWriter{w: &file}).write(make([]recordline.Record, 1))
	if _, err := recordline.Parse(file.Bytes()); err == nil {
		t.Errorf("%q is valid", file.Bytes())
	}
}

func BenchmarkRecords(b *testing.B) {
	browser := withTopic(b, 1)
	const records = 20_000
	value := `{"order":12345,"status":"paid","items":["tea","cup"],"note":"` +
		strings.Repeat("Lorem ipsum ", 20) + `"}`
	for range records {
		send(b, browser, survey.Record{Key: []byte("customer-1"), Value: []byte(value)})
	}
	for name, path := range map[string]string{
		"search": recordsPath + "?q=absent&", "export": exportFilePath + "?",
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(records * len(value)))
			for b.Loop() {
				browser.Get(path + "name=t")
			}
		})
	}
}
