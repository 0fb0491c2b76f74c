package topicpages

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"oncelog/console/ui/uitest"
	"oncelog/survey/surveytest"
)

func TestOnlyTheButtonMakesTheBrowserRememberAView(t *testing.T) {
	b := uitest.New(t, register)
	surveytest.NewTopics(t, b.Cluster, 1, "t", "u")
	post(t, b, 200, "offset 0", producePath+"?name=t", "value", "a needle")
	var cookies []*http.Cookie
	for _, step := range []struct {
		query   string
		compact bool
		shown   string
	}{
		{"name=t", false, "name=t&amp;remember=view&amp;view=compact"},
		{"name=t&view=compact&q=needle", true, "Found in the value"},
		{"name=t", false, "Compact view"},
		{"name=t&view=compact&remember=view&values=hex", true, "6e 65 65"},
		{"name=t", true, "a needle"},
		{"name=t&values=hex&remember=true", true, "6e 65 65"},
		{"name=u&live=true", true, "Full view"},
		{"name=t&view=full&remember=view", false, "6e 65 65"},
		{"name=u", false, "Compact view"},
	} {
		r := httptest.NewRequest(http.MethodGet, recordsPath+"?"+step.query, nil)
		for _, c := range cookies {
			r.AddCookie(c)
		}
		w := b.Do(r)
		if set := w.Result().Cookies(); len(set) > 0 {
			cookies = set
		}
		if page := w.Body.String(); strings.Contains(page, "data-compact") != step.compact ||
			!strings.Contains(page, step.shown) {
			t.Fatalf("%+v: %s", step, page)
		}
	}
	if status, body := b.Status(recordsPath + "?name=t&view=tiny"); status != 400 ||
		!strings.Contains(body, "compact or full") {
		t.Error(status, body)
	}
}
