package console_test

import (
	"net/http"
	"strings"
	"testing"

	"oncelog/console/internal/explainpages"
	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/explain"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const explainPath = "/ui/explain"

func TestExplainPageShowsTheCauseAndKeepsNamesText(t *testing.T) {
	const name = "<b>a'"
	b := uitest.New(t, explainpages.Register)
	p := survey.TopicPartition{Topic: "orders"}
	surveytest.NewTopics(t, b.Cluster, 1, p.Topic)
	surveytest.Commit(t, b.Cluster, name, p, 7)
	url := ui.URL(explainPath, "group", name)
	page := b.Get(url)
	for _, want := range []string{"is stalled", "the log ends at 0", "groups move", b.Addr} {
		if !strings.Contains(page, want) || strings.Contains(page, "<b>a") {
			t.Errorf("want %q and no markup from the name in\n%s", want, page)
		}
	}
	var e explain.Explanation
	b.JSON(url, &e)
	if e.Name != name || e.Findings[0].Code != "offset-beyond-end" {
		t.Errorf("%+v", e)
	}
	page = b.Get(explainPath + "?subject=topic&name=ordres")
	if !strings.Contains(page, "Did you mean") {
		t.Error(page)
	}
	for query, want := range map[string]int{
		"": http.StatusOK, "?subject=x&name=y": http.StatusBadRequest,
		"?group=g&patience=soon": http.StatusBadRequest,
	} {
		if got, _ := b.Status(explainPath + query); got != want {
			t.Errorf("%q: status %d, want %d", query, got, want)
		}
	}
}
