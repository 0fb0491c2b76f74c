package survey_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

var (
	partition0 = survey.TopicPartition{Topic: "t"}
	partition1 = survey.TopicPartition{Topic: "t", Partition: 1}
)

// withFetch lets change edit each partition of each response to a fetch.
func withFetch(c survey.Cluster, change func(*kmsg.FetchResponseTopicPartition)) survey.Cluster {
	return survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			resp, err := c.Request(ctx, node, req)
			if fetch, ok := resp.(*kmsg.FetchResponse); ok && err == nil {
				for i := range fetch.Topics[0].Partitions {
					change(&fetch.Topics[0].Partitions[i])
				}
			}
			return resp, err
		})
}

// behind is the response of a new leader, whose high watermark is still low.
func behind(row *kmsg.FetchResponseTopicPartition) {
	row.RecordBatches = nil
	row.HighWatermark = 0
	row.LastStableOffset = 0
}

func TestMatchSeesEveryRecordInFewCalls(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 2, "t")
	w := surveytest.NewWriter(t, c, "")
	var want []string
	for i := range 60 {
		w.Write(partition0, 100)
		w.Write(partition1, 100)
		want = append(want, fmt.Sprint("0:", 100*i+7), fmt.Sprint("1:", 100*i+7))
	}
	slices.Sort(want)
	calls := 0
	q := survey.RecordQuery{Partition: survey.AllPartitions}
	q.Match = func(records []survey.Record) []survey.Record {
		calls++
		return slices.DeleteFunc(records, func(r survey.Record) bool { return r.Offset%100 != 7 })
	}
	for _, limits := range [][2]int{{200, 0}, {7, 0}, {200, 1}} {
		for _, from := range []string{"earliest", "latest"} {
			q.Limit = limits[0]
			q.ScanBytes = limits[1]
			calls = 0
			records, pages := readAll(t, c, q, from)
			if got := slices.Sorted(slices.Values(places(records))); !slices.Equal(got, want) ||
				pages == 1 && calls > 30 {
				t.Errorf("%v from %s: %d calls, %v", limits, from, calls, got)
			}
		}
	}
}

func TestTailReturnsOrCountsEveryRecordOnce(t *testing.T) {
	c := surveytest.Start(t)
	ctx := t.Context()
	surveytest.NewTopics(t, c, 1, "t")
	w := surveytest.NewWriter(t, c, "")
	since := ""
	poll := func(c survey.Cluster, want string) survey.RecordTail {
		t.Helper()
		tail, err := survey.TailRecords(ctx, c,
			survey.RecordQuery{Topic: "t", Partition: survey.AllPartitions, Limit: 3}, since)
		got := fmt.Sprint(places(tail.Records), tail.Remaining, len(tail.Problems), tail.Recreated)
		since = tail.Position
		if err != nil || got != want {
			t.Fatalf("got %s, %v; want %s", got, err, want)
		}
		return tail
	}
	poll(c, "[] 0 0 false")
	w.Write(partition0, 2)
	poll(c, "[0:1 0:0] 0 0 false")
	poll(c, "[] 0 0 false")
	w.Write(partition0, 5)
	if tail := poll(c, "[0:6 0:5 0:4] 2 0 false"); tail.Next != "4" {
		t.Errorf("the skipped records are before %q", tail.Next)
	}
	w.Write(partition0, 1)
	poll(withFetch(c, behind), "[] 0 1 false")
	poll(c, "[0:7] 0 0 false")
	if err := survey.GrowTopic(ctx, c, "t", 2); err != nil {
		t.Fatal(err)
	}
	w.Write(partition1, 1)
	poll(c, "[1:0] 0 0 false")
	if err := survey.DeleteTopic(ctx, c, "t"); err != nil {
		t.Fatal(err)
	}
	surveytest.NewTopics(t, c, 1, "t")
	w.Write(partition0, 1)
	poll(c, "[0:0] 0 0 true")
}

func TestRecheckFollowsTransactionsToTheirEnd(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "t")
	a := surveytest.NewWriter(t, c, "a")
	b := surveytest.NewWriter(t, c, "b")
	a.ValueBytes = 100 << 10 // so that one read is not enough
	a.Write(partition0, 1)
	b.Write(partition0, 1)
	surveytest.NewWriter(t, c, "").Write(partition0, 1)
	a.Write(partition0, 1)
	first, _ := readAll(t, c, survey.RecordQuery{Limit: 9}, "earliest")
	check := func(records []survey.Record, err error, want string) {
		t.Helper()
		err = errors.Join(err, survey.RecheckRecords(t.Context(), c, "t", records))
		var got []string
		for _, r := range records {
			got = append(got, r.Transaction+map[bool]string{true: "?"}[r.Pending()])
		}
		if err != nil || strings.Join(got, ",") != want {
			t.Errorf("got %q, %v; want %s", got, err, want)
		}
	}
	watched := slices.Clone(first)
	check(watched, nil, "open?,open?,?,open?")
	check(watched, b.Commit(), "open?,committed?,?,open?")
	check(watched, a.Abort(), "aborted,committed,,aborted")
	a.Write(partition0, 1) // a later transaction must not be taken for the first
	check(first, nil, "aborted,committed,,aborted")
}

func export(t *testing.T, c survey.Cluster, q survey.ExportQuery, from, until string) (
	plan *survey.Export, records []string, err error,
) {
	t.Helper()
	q.Topic = "t"
	q.Partition = survey.AllPartitions
	q.From, _ = survey.ParseDestination(from)
	q.Until, _ = survey.ParseDestination(until)
	plan, err = survey.PlanExport(t.Context(), c, q)
	if err != nil {
		t.Fatal(err)
	}
	err = plan.Run(t.Context(), func(some []survey.Record) error {
		for _, r := range some {
			records = append(records, fmt.Sprint(r.Partition, ":", r.Offset, r.Transaction))
		}
		return nil
	})
	return plan, records, err
}

func TestExportHasWhatAConsumerGets(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 2, "t")
	a := surveytest.NewWriter(t, c, "a")
	b := surveytest.NewWriter(t, c, "b")
	a.ValueBytes = 300 << 10 // so that one read is not enough
	a.Write(partition0, 2)
	err := a.Commit()
	a.Write(partition0, 2)
	err = errors.Join(err, a.Abort())
	a.Write(partition0, 1)
	b.Write(partition0, 1)
	err = errors.Join(err, b.Commit())
	if err != nil {
		t.Fatal(err)
	}
	surveytest.NewWriter(t, c, "").Write(partition1, 3)
	for _, test := range []struct {
		from, until string
		uncommitted bool
		want        string
	}{
		{"earliest", "latest", false, "[0:0committed 0:1committed 1:0 1:1 1:2] 3"},
		{"1", "2", false, "[0:1committed 1:1] 0"},
		{"4", "latest", true, "[0:4aborted 0:6open 0:7committed] 0"},
		{"7", "latest", false, "[] 2"},
		{"2", "1", false, "[] 0"},
	} {
		plan, records, err := export(t, c, survey.ExportQuery{Uncommitted: test.uncommitted},
			test.from, test.until)
		if got := fmt.Sprint(records, plan.HeldBack); err != nil || got != test.want {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
}

// The responses of a real broker are recorded, and replayed with faults on a fake clock.
func TestExportIsCompleteOrFails(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "t")
	surveytest.NewWriter(t, c, "").Write(partition0, 2)
	recorded := map[string]kmsg.Response{}
	name := func(req kmsg.Request) string { return string(req.AppendTo(nil)) }
	export(t, survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (resp kmsg.Response, err error) {
			recorded[name(req)], err = c.Request(ctx, node, req)
			return recorded[name(req)], err
		}), survey.ExportQuery{}, "earliest", "latest")

	type row = kmsg.FetchResponseTopicPartition
	code := func(e *kerr.Error) func(*row) { return func(r *row) { r.ErrorCode = e.Code } }
	var recreated bool
	for _, test := range []struct {
		fault func(*row)
		times int
		want  string
	}{
		{behind, 3, ""},
		{code(kerr.NotLeaderForPartition), 100, ""},
		{code(kerr.NotLeaderForPartition), 1000, "NOT_LEADER"},
		{code(kerr.TopicAuthorizationFailed), 1, "AUTHORIZATION"},
		{code(kerr.OffsetOutOfRange), 1, "records were deleted"},
		{func(r *row) { r.RecordBatches[61] = 1 }, 1, "offset 0 cannot be read"},
		{func(*row) { recreated = true }, 1, "topic was deleted"},
	} {
		replay := survey.ClusterFunc(
			func(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
				resp := req.ResponseKind()
				err := resp.ReadFrom(recorded[name(req)].AppendTo(nil))
				if meta, ok := resp.(*kmsg.MetadataResponse); ok && recreated {
					meta.Topics[0].TopicID[0]++
				}
				return resp, err
			})
		synctest.Test(t, func(t *testing.T) {
			_, records, err := export(t, withFetch(replay, func(r *row) {
				test.times--
				if test.times >= 0 {
					test.fault(r)
				}
			}), survey.ExportQuery{}, "earliest", "latest")
			if (err == nil) != (test.want == "") || err == nil && len(records) != 2 ||
				!strings.Contains(fmt.Sprint(err), test.want) {
				t.Errorf("want %q: got %v, %v", test.want, records, err)
			}
		})
	}
}
