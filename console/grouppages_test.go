package console_test

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"oncelog/console/internal/grouppages"
	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const (
	groupsPath        = "/ui/groups"
	groupPath         = "/ui/groups/view"
	previewPath       = "/ui/groups/preview"
	movePath          = "/ui/groups/move"
	deletePath        = "/ui/groups/delete"
	deleteOffsetsPath = "/ui/groups/delete-offsets"
	transactionsPath  = "/ui/transactions"
	transactionPath   = "/ui/transactions/view"
	abortPath         = "/ui/transactions/abort"
	abortHangingPath  = "/ui/transactions/abort-hanging"
)

const hostile = "../<script>\"&\x00\xff"

var orders = survey.TopicPartition{Topic: "orders"}

func registerGroups(s *ui.Site) {
	grouppages.Register(s, survey.NewCounter().Thorough())
}

func startGroups(t *testing.T) *uitest.Browser {
	b := uitest.New(t, registerGroups, "transaction.partition.verification.enable=false")
	surveytest.NewTopics(t, b.Cluster, 2, "orders")
	return b
}

// wantText checks that the text of a page, without tags and with single spaces, has some phrases.
func wantText(t *testing.T, page string, phrases ...string) {
	t.Helper()
	text := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(page, " ")
	text = strings.Join(strings.Fields(html.UnescapeString(text)), " ")
	for _, phrase := range phrases {
		if !strings.Contains(text, phrase) {
			t.Errorf("%q is not in %s", phrase, text)
		}
	}
	if strings.Contains(page, "<script>") {
		t.Errorf("a name became markup in %s", page)
	}
}

// formOf returns the action and the plan of a page's first form for path.
func formOf(t *testing.T, page, path string) (action, plan string) {
	t.Helper()
	m := regexp.MustCompile(`action="(` + path + `\?[^"]*)"(?:.*name="plan" value="([^"]*)")?`).
		FindStringSubmatch(page)
	if m == nil {
		t.Fatalf("no form for %s in %s", path, page)
	}
	return html.UnescapeString(m[1]), m[2]
}

func wantPost(t *testing.T, b *uitest.Browser, want int, action string, fields ...string) {
	t.Helper()
	if status, body := b.Post(action, fields...); status != want {
		t.Fatalf("POST %s: status %d, want %d: %s", action, status, want, body)
	}
}

func TestOffsetsAreMovedAsPreviewed(t *testing.T) {
	b := startGroups(t)
	wantText(t, b.Get(groupsPath), "No groups yet")
	w := surveytest.NewWriter(t, b.Cluster, "w")
	w.Write(orders, 5)
	w.Commit()
	w.Write(orders, 2)
	surveytest.Commit(t, b.Cluster, hostile, orders, 1)
	surveytest.Commit(t, b.Cluster, "z", orders, 0)
	wantText(t, b.Get(groupsPath+"?sort=-lag"), "z 7 5 read_committed",
		"Empty 0 classic orders ../<")
	view := ui.URL(groupPath, "name", hostile)
	wantText(t, b.Get(view), "orders-0 6 4 read_committed 1 0 6 8")

	page := b.Get(ui.URL(previewPath, "name", hostile, "to", "shift", "value", "3"))
	wantText(t, page, "orders-0 1 4 3 0")
	action, plan := formOf(t, page, movePath)
	wantPost(t, b, http.StatusBadRequest, action, "plan", plan+" 1")
	wantPost(t, b, http.StatusOK, action, "plan", plan)
	wantPost(t, b, http.StatusConflict, action, "plan", plan)
	page = b.Get(view)
	wantText(t, page, "orders-0 3 1 read_committed 4 0 6 8")

	for _, path := range []string{deleteOffsetsPath, deletePath} {
		action, _ = formOf(t, page, path)
		wantPost(t, b, http.StatusOK, action)
	}
	if status, body := b.Status(view); status != http.StatusNotFound {
		t.Error(status, body)
	}
}

func TestOffsetPreviewSaysWhatIsWrongWithItsForm(t *testing.T) {
	b := startGroups(t)
	surveytest.Commit(t, b.Cluster, "g", orders, 0)
	for query, want := range map[string]string{
		"to=time&value=2026":                        "must be a time",
		"to=time&value=2026-13-01":                  "is not earliest",
		"to=offset&value=-1":                        "must be an offset",
		"to=shift":                                  "must be a number",
		"to=latest&value=5":                         "or clear it",
		"to=latest&partition=0":                     "needs its topic",
		"to=latest&topic=orders&partition=-1":       "must be a number from 0",
		"to=latest&topic=orders&partition=2":        "UNKNOWN_TOPIC_OR_PARTITION",
		"to=latest&topic=other":                     "UNKNOWN_TOPIC_OR_PARTITION",
		"to=shift&value=1&topic=orders&partition=1": "has no offset to move",
	} {
		url := previewPath + "?name=g&" + query
		page := b.Get(url)
		wantText(t, page, want)
		if status, _ := b.Status(url); status/100 != 4 || strings.Contains(page, "Apply") {
			t.Errorf("%s: status %d, or it can be applied", query, status)
		}
	}
}

func TestTransactionsAreAbortedFromTheirPage(t *testing.T) {
	b := startGroups(t)
	wantText(t, b.Get(transactionsPath), "No transaction is open")
	w := surveytest.NewWriter(t, b.Cluster, hostile)
	w.Write(orders, 5)
	surveytest.NewWriter(t, b.Cluster, "lost").Hanging().Write(orders, 2)
	page := b.Get(transactionsPath)
	wantText(t, page, "Open 1", "Hanging 1", "Records waiting 7 in 1 partition", "7 0 7 lost")
	view := ui.URL(transactionPath, "name", hostile)
	wantText(t, b.Get(view), "State open", "Records held back 7")

	action, _ := formOf(t, page, abortPath)
	wantPost(t, b, http.StatusOK, action)
	wantPost(t, b, http.StatusBadRequest, action)
	surveytest.AwaitEnd(t, b.Cluster, hostile)
	wantText(t, b.Get(view), "State aborted")
	wantText(t, b.Get(transactionsPath), "orders-0 lost hanging 2 5 8")
	action, _ = formOf(t, page, abortHangingPath)
	wantPost(t, b, http.StatusOK, action)
	wantText(t, b.Get(transactionsPath), "Hanging 0 Records waiting 0")
}

func TestTransactionWithoutATimeoutIsAbortedOnlyAfterAWarning(t *testing.T) {
	b := uitest.New(t, registerGroups, "transaction.two.phase.commit.enable=true")
	surveytest.NewTopics(t, b.Cluster, 2, "orders")
	surveytest.NewTwoPhaseWriter(t, b.Cluster, "flink").Write(orders, 5)
	page := b.Get(transactionsPath)
	wantText(t, page, "Hanging 0", "waits for its owner", survey.AbortWarning+" Abort Cancel")
	view := b.Get(ui.URL(transactionPath, "name", "flink"))
	wantText(t, view, "Timeout none")
	if strings.Contains(view, "Times out") {
		t.Error("the page names a time at which it times out")
	}
	action, _ := formOf(t, page, abortPath)
	wantPost(t, b, http.StatusOK, action)
}

// Every page starts with a cold cache. The first 50 groups lag by 4 MB each, and 200 transactions
// are open.
func BenchmarkGroupPages(b *testing.B) {
	c := surveytest.Start(b)
	topics := make([]string, 10_000)
	for i := range topics {
		topics[i] = fmt.Sprintf("topic-%05d", i)
	}
	for i := 0; i < len(topics); i += 1000 {
		surveytest.NewTopics(b, c, 1, topics[i:i+1000]...)
	}
	plain := surveytest.NewWriter(b, c, "")
	plain.ValueBytes = 1000
	for i := range 5000 {
		p := survey.TopicPartition{Topic: topics[i]}
		surveytest.Commit(b, c, fmt.Sprintf("group-%04d", i), p, 0)
		for j := 0; i < 50 && j < 40; j++ {
			plain.Write(p, 100)
		}
		if i < 200 {
			surveytest.NewWriter(b, c, fmt.Sprint("txn-", i)).Write(p, 10)
		}
	}
	for name, url := range map[string]string{
		"groups": groupsPath, "by lag": groupsPath + "?sort=-lag",
		"group": groupPath + "?name=group-0000", "transactions": transactionsPath,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				cold := func(s *ui.Site) { grouppages.Register(s, survey.NewCounter()) }
				uitest.Over(b, c, cold).Get(url)
			}
		})
	}
}
