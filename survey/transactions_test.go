package survey_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const unverified = "transaction.partition.verification.enable=false"

func orders(index int32) survey.TopicPartition {
	return survey.TopicPartition{Topic: "orders", Partition: index}
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantTransactions compares the transactions with one line for each open one and blocked partition.
func wantTransactions(t *testing.T, c survey.Cluster, want ...string) survey.Transactions {
	t.Helper()
	all, err := survey.ListTransactions(t.Context(), c, nil)
	succeed(t, err)
	var got []string
	for _, o := range all.Open {
		got = append(got, fmt.Sprintf("%s in %d blocks %d with %d",
			o.ID, len(o.Partitions), o.Blocks, o.Waiting.Records))
	}
	for _, b := range all.Blocked {
		line := fmt.Sprintf("%d: %d wait for", b.Partition, b.Waiting.Records)
		for _, h := range b.Holders {
			line += fmt.Sprintf(" %s:%s@%d", h.Verdict, h.TransactionalID, h.FirstOffset)
		}
		got = append(got, line+b.Error)
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return all
}

// before returns c, but runs f once before the first request of type R.
func before[R kmsg.Request](c survey.Cluster, f func()) survey.Cluster {
	once := sync.OnceFunc(f)
	return survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			if _, ok := req.(R); ok {
				once()
			}
			return c.Request(ctx, node, req)
		})
}

// amended returns c, with f applied to each response.
func amended(c survey.Cluster, f func(kmsg.Request, kmsg.Response)) survey.Cluster {
	return survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			resp, err := c.Request(ctx, node, req)
			f(req, resp)
			return resp, err
		})
}

func TestLiveAndHangingTransactionsAreFoundAndAborted(t *testing.T) {
	nodes := surveytest.StartThree(t, unverified)
	c := nodes.OverSockets(t)
	ctx := t.Context()
	surveytest.NewTopics(t, nodes, 3, "orders")
	wantTransactions(t, c)
	a := surveytest.NewWriter(t, c, "a")
	b := surveytest.NewWriter(t, nodes, "b")
	a.Write(orders(0), 4)
	a.Write(orders(1), 1)
	b.Write(orders(0), 2)
	succeed(t, b.Commit())
	b.Hanging().Write(orders(1), 2)
	a.Hanging().Write(orders(2), 1)
	all := wantTransactions(t, c, "a in 2 blocks 2 with 9",
		"1: 3 wait for live:a@0 hanging:b@1", "2: 1 wait for hanging:a@0", "0: 6 wait for live:a@0")
	if o := all.Open[0].Owner; o == nil || o.ClientID != "oncelog-admin" || o.Host != "127.0.0.1" {
		t.Errorf("owner %+v", o)
	}

	for _, offset := range []int64{0, 2} { // a live one, and the middle of the hanging one
		_, err := survey.AbortHanging(ctx, c, orders(1), offset)
		if !errors.Is(err, kerr.InvalidTxnState) {
			t.Fatal(offset, err)
		}
	}
	succeed(t, survey.AbortTransaction(ctx, c, all.Open[0]))
	if err := a.Commit(); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("the owner's commit: %v", err)
	}
	wantTransactions(t, c, "1: 2 wait for hanging:b@1", "2: 1 wait for hanging:a@0")
	for p, offset := range map[int32]int64{1: 1, 2: 0} {
		_, err := survey.AbortHanging(ctx, c, orders(p), offset)
		succeed(t, err)
	}
	wantTransactions(t, c)
}

// The owner commits and begins again, with the same epoch, between the check and the abort.
func TestAbortSparesALaterTransaction(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	w := surveytest.NewWriter(t, c, "a")
	w.Write(orders(0), 1)
	shown, err := survey.DescribeTransaction(t.Context(), c, "a")
	succeed(t, err)
	racing := before[*kmsg.EndTxnRequest](c, func() {
		succeed(t, w.Commit())
		testenv.WaitFor(t, time.Minute, "a later start time", func() bool {
			return time.Since(shown.Started) >= 2*time.Millisecond
		})
		w.Write(orders(0), 1)
	})
	err = survey.AbortTransaction(t.Context(), racing, shown)
	if !errors.Is(err, kerr.InvalidTxnState) || !strings.Contains(err.Error(), "a later one") {
		t.Fatal(err)
	}
	shown, _ = survey.DescribeTransaction(t.Context(), c, "a")
	racing = before[*kmsg.EndTxnRequest](c, func() { succeed(t, w.Commit()) })
	err = survey.AbortTransaction(t.Context(), racing, shown)
	if !errors.Is(err, kerr.InvalidTxnState) || !strings.Contains(err.Error(), "has committed") {
		t.Fatal(err)
	}
	w.Write(orders(0), 1)
	succeed(t, w.Commit()) // the producer was not fenced
}

func TestTransactionThatEndsDuringTheSurveyDoesNotHang(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	first := surveytest.NewWriter(t, c, "a")
	second := surveytest.NewWriter(t, c, "b")
	first.Write(orders(0), 1)
	second.Write(orders(0), 1)
	ending := func(w *surveytest.Writer) survey.Cluster {
		return before[*kmsg.ListTransactionsRequest](c, func() { w.Commit() })
	}
	wantTransactions(t, ending(second), "a in 1 blocks 1 with 2", "0: 2 wait for live:a@0")
	wantTransactions(t, ending(first))
}

// ACLs hide transactional IDs from ListTransactions without an error. So does a moving shard.
func TestUnlistedTransactionDoesNotHang(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.NewWriter(t, c, "a").Write(orders(0), 1)
	for name, change := range map[string]func(*kmsg.DescribeClusterResponse){
		"hidden": func(*kmsg.DescribeClusterResponse) {},
		"denied": func(r *kmsg.DescribeClusterResponse) {
			r.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		},
		"moving": func(r *kmsg.DescribeClusterResponse) {
			var answer report.Transactions
			report.Read(r, &answer)
			answer.Shards = answer.Shards[1:]
			answer.Producers = nil
			report.Put(r, answer)
		},
	} {
		blind := amended(c, func(req kmsg.Request, resp kmsg.Response) {
			switch resp := resp.(type) {
			case *kmsg.ListTransactionsResponse:
				resp.TransactionStates = nil
			case *kmsg.DescribeClusterResponse:
				if report.Asked(req.(*kmsg.DescribeClusterRequest)) {
					change(resp)
				}
			}
		})
		wantTransactions(t, blind, "0: 1 wait for unknown:@0")
		_, err := survey.AbortHanging(t.Context(), blind, orders(0), 0)
		if !errors.Is(err, kerr.InvalidTxnState) {
			t.Error(name, err)
		}
	}
}
