package faults

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// call serves "METHOD PATH BODY", and returns the status and the response.
func call(in *Injector, request string, header ...string) (int, string) {
	parts := append(strings.SplitN(request, " ", 3), "")
	r := httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2]))
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	w := httptest.NewRecorder()
	in.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestRouteAnswersInOneLine(t *testing.T) {
	in := New()
	const post = "POST /faults "
	for _, c := range []struct {
		request string
		status  int
		want    string
	}{
		{"GET /faults", 200, `"rules":[]`},
		{post + `{"api":"init_producer_id","error":"not_coordinator","topic":null}`, 200,
			`{"id":1,"api":"InitProducerID","error":"NOT_COORDINATOR","count":1,"hits":0}`},
		{post + "\ufeff{\"api\":0,\r\n\"error\":6,\"count\":-1,\"delay\":\"1d\",\"after\":true}", 200,
			`"Produce","error":"NOT_LEADER_FOR_PARTITION","delay":"24h0m0s","after":true,"count":-1`},
		{post + `{"error":"NOT_LEADER_OR_FOLLOWER"}`, 200, `"id":3`},
		{post + `{"error":999}`, 200, `"error":"999"`},
		{"GET /faults/1?wait=1ms", 409, "rule 1 has 0 of 1 hits: waited for 1ms"},
		{"GET /faults/1?wait=1", 400, `"wait" needs a duration`},
		{"DELETE /faults/1", 200, `"id":1`},
		{"GET /faults/1", 404, `there is no rule "1"`},
		{"DELETE /faults", 200, `"rules":[{"id":2`},
		{"GET /faults/", 200, `"rules":[]`},
		{"PUT /faults", 405, "use POST /faults"},

		{post, 400, "send one JSON object"},
		{post + "api=Produce", 400, "not JSON"},
		{post + `[{"cut":true}]`, 400, "send one JSON object"},
		{post + `{"topic":["a"]}`, 400, `"topic" takes one value`},
		{post + strings.Repeat(" ", maxBodyBytes+1), 413, "more than 65536 bytes"},
		{post + `{"clientID":"c"}`, 400, `unknown field "clientID", did you mean clientId`},
		{post + `{"a\nb":1}`, 400, `unknown field "a\nb"`},
		{post + `{"api":"Produce"}`, 400, "needs an error, a delay or a cut"},
		{post + `{"error":"NOT_CORDINATOR"}`, 400, "did you mean NOT_COORDINATOR?"},
		{post + `{"error":0}`, 400, "means success"},
		{post + `{"error":1,"cut":true}`, 400, "choose one"},
		{post + `{"cut":"after"}`, 400, `"cut" is true or false`},
		{post + `{"cut":true,"count":0}`, 400, "count must be positive"},
		{post + `{"delay":500}`, 400, `such as "250ms"`},
		{post + `{"api":"SaslHandshake","cut":true}`, 400, "part of a login"},
		{post + `{"api":"EndTxn","topic":"t","cut":true}`, 400, "EndTxn requests name no topic"},
		{post + `{"event":"move"}`, 400, `unknown event "move"`},
		{post + `{"event":"move-coordinator"}`, 400, `either "group" or "transactionalId"`},
		{post + `{"event":"time-out-transaction","count":2}`, 400, `unknown field "count"`},
		{post + `{"event":"advance-time","by":"-1h"}`, 400, `"by" needs a duration`},
		{post + `{"event":"advance-time","by":"40000d"}`, 400, "at most 100 years"},
		{post + `{"event":"advance-time","by":"1h"}`, 409, "not serving"},
	} {
		status, got := call(in, c.request)
		if status != c.status || !strings.Contains(got, c.want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%.80s: got %d %q, want %d %q", c.request, status, got, c.status, c.want)
		}
	}
}

func TestRouteRefusesWebPages(t *testing.T) {
	in := New()
	for _, header := range [][]string{
		{"Origin", "http://example.com"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"},
	} {
		status, _ := call(in, `POST /faults {"cut":true}`, header...)
		if status != http.StatusForbidden || len(in.List()) > 0 {
			t.Errorf("%q: status %d", header, status)
		}
	}
	if status, _ := call(in, "GET /faults", "Sec-Fetch-Site", "none"); status != http.StatusOK {
		t.Errorf("from the address bar: status %d", status)
	}
}

func TestExhaustedRulesAreEvicted(t *testing.T) {
	in := New()
	rule := Rule{Error: kerr.NotController}
	for range maxRules {
		in.Add(rule)
	}
	if _, err := in.Add(rule); err == nil {
		t.Fatal("one rule too many was added")
	}
	in.List()[7].countHit()
	if _, err := in.Add(rule); err != nil || in.List()[7].ID != 9 {
		t.Fatalf("error %v, and rule %d in the place of the spent one", err, in.List()[7].ID)
	}
}

func FuzzPost(f *testing.F) {
	f.Add(`{"api":"Fetch","topic":"t","error":"OFFSET_OUT_OF_RANGE","delay":"1s","count":2}`)
	f.Add(`{"event":"advance-time","by":"7d"}`)
	f.Fuzz(func(t *testing.T, body string) {
		if _, got := call(New(), "POST /faults "+body); strings.Count(got, "\n") != 1 {
			t.Errorf("got %q", got)
		}
	})
}
