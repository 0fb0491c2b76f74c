package console_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const idsPath = "/ui/transactions/ids"

type idsPage struct {
	IDs    ui.List[survey.Transaction]
	Silent []survey.Silence
}

func (p idsPage) String() string {
	var rows []string
	for _, t := range p.IDs.Items {
		rows = append(rows, t.ID+" "+t.Phase())
	}
	return strings.Join(rows, ", ")
}

func TestIDsAreListedInEveryState(t *testing.T) {
	b := startGroups(t)
	wantText(t, b.Get(idsPath), "No transactional ids")
	surveytest.NewWriter(t, b.Cluster, hostile)
	for id, end := range map[string]func(*surveytest.Writer) error{
		"a": (*surveytest.Writer).Commit, "b": (*surveytest.Writer).Abort,
		"c": func(*surveytest.Writer) error { return nil },
	} {
		w := surveytest.NewWriter(t, b.Cluster, id)
		w.Write(orders, 1)
		if err := end(w); err != nil {
			t.Fatal(err)
		}
	}
	var page idsPage
	for query, want := range map[string]string{
		"?q=committed": "a committed", "?q=ted&sort=state": "b aborted, a committed",
		"?q=open": "c open",
	} {
		b.JSON(idsPath+query, &page)
		if first := page.IDs.Items[0]; page.String() != want || page.IDs.Total != 4 ||
			first.TimeoutMillis != 900_000 || first.Started.IsZero() {
			t.Errorf("%s: %+v", query, page.IDs)
		}
	}
	html := b.Get(idsPath)
	wantText(t, html, `../<script>"&\x00\xff idle`, "15 min Node 1")
	if strings.Contains(html, "<script>") {
		t.Error(html)
	}
}

func TestIDsAndRatesFollowTheUsersRights(t *testing.T) {
	c := surveytest.Start(t, withAuthorizer, "super.users=User:root")
	surveytest.NewWriter(t, c, "mine")
	surveytest.NewWriter(t, c, "theirs")
	wantPost(t, as(t, c, "root"), http.StatusOK, aclsPath+"/allow",
		rule("al", "describe", "transactional-id:mine")...)
	var page idsPage
	al := as(t, c, "al")
	al.JSON(idsPath, &page)
	if page.String() != "mine idle" || page.IDs.Total != 1 {
		t.Errorf("%+v", page.IDs)
	}
	const rate = "Commit rate"
	if strings.Contains(al.Get(transactionsPath), rate) {
		t.Error("al sees the rate without DESCRIBE on the cluster")
	}
	wantText(t, as(t, c, "root").Get(transactionsPath), rate+" 0 per second")
}

func TestRatesAndIDsCoverAllNodes(t *testing.T) {
	c := surveytest.StartThree(t)
	b := uitest.Over(t, c, registerGroups)
	surveytest.NewTopics(t, c, 1, "orders")
	c.Sample(t.Context()) // in case the nodes have run for a minute
	for i := range 9 {
		w := surveytest.NewWriter(t, c, fmt.Sprint("id-", i))
		w.Write(orders, 1)
		end := w.Commit
		if i == 0 {
			end = w.Abort
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
	}
	nodes, _, err := survey.Reports[report.Traffic](t.Context(), c, report.KindTraffic, "")
	var ended report.EndedTransactions
	for _, n := range nodes {
		ended.Commits += n.Transactions.Commits
		ended.Aborts += n.Transactions.Aborts
	}
	if err != nil || ended != (report.EndedTransactions{Commits: 8, Aborts: 1}) {
		t.Errorf("%+v, %v", ended, err)
	}
	var open struct{ Rates survey.TransactionRates }
	b.JSON(transactionsPath, &open)
	if r := open.Rates; r.Nodes != 3 || r.Aborts <= 0 || r.Commits < 4*r.Aborts {
		t.Errorf("%+v", r)
	}
	c.Stop(3)
	testenv.Eventually(t, time.Minute, func() error { // Other nodes take over its coordinators.
		if status, body := b.Status(idsPath); status != http.StatusOK ||
			!strings.Contains(body, `"total":9`) || !strings.Contains(body, `"silent":[{"node":3`) {
			return fmt.Errorf("%d %s", status, body)
		}
		return nil
	})
}

func TestOnlyOnePageOfIDsIsDescribed(t *testing.T) {
	c := surveytest.Start(t)
	var described atomic.Int64
	b := uitest.Over(t, survey.ClusterFunc(func(
		ctx context.Context, node int32, req kmsg.Request,
	) (kmsg.Response, error) {
		switch req := req.(type) {
		case *kmsg.ListTransactionsRequest:
			resp := new(kmsg.ListTransactionsResponse)
			for i := range 100_000 {
				resp.TransactionStates = append(resp.TransactionStates,
					kmsg.ListTransactionsResponseTransactionState{
						TransactionalID: fmt.Sprintf("id-%06d", i), TransactionState: "Empty",
					})
			}
			return resp, nil
		case *kmsg.DescribeTransactionsRequest: // All of them have expired since.
			described.Add(int64(len(req.TransactionalIDs)))
			return new(kmsg.DescribeTransactionsResponse), nil
		}
		return c.Request(ctx, node, req)
	}), registerGroups)
	wantText(t, b.Get(idsPath+"?sort=-id"), "1–50 of 100,000",
		"id-099999 idle – unknown 0 – –")
	if n := described.Load(); n != ui.PageSize {
		t.Errorf("%d ids were described", n)
	}
}
