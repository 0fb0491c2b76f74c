package survey_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

var jobs = survey.TopicPartition{Topic: "jobs"}

func inBubble(t *testing.T, body func(*testing.T, *surveytest.Cluster), settings ...string) {
	synctest.Test(t, func(t *testing.T) {
		c := surveytest.StartOn(t, testenv.NewListener("10.0.0.1:9092"), append(settings,
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")...)
		surveytest.NewTopics(t, c, 1, "jobs", "secret")
		body(t, c)
	})
}

func progressOf(t *testing.T, c survey.Cluster, id string) *survey.Progress {
	t.Helper()
	g, err := survey.DescribeGroup(t.Context(), c, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	return survey.AssessGroup(t.Context(), c, g, nil).Progress
}

func seriesIn(h *survey.History, group string) []report.LagSeries {
	all := func(kmsg.ACLResourceType, string) bool { return true }
	return h.Reports()[report.KindLag](group, all).([]report.LagSeries)
}

func TestLagInTimeSkipsMarkersAndAnOldTransactionBlocks(t *testing.T) {
	inBubble(t, func(t *testing.T, c *surveytest.Cluster) {
		want := func(trend report.Trend, age time.Duration) {
			t.Helper()
			p := progressOf(t, c, "g")
			if p.Trend != trend || p.AgeMillis/1000 != age.Milliseconds()/1000 {
				t.Errorf("got %+v, want %q and %v", p, trend, age)
			}
		}
		w := surveytest.NewWriter(t, c, "tx")
		w.ValueBytes = 20_000 // more than the first fetch
		w.Write(jobs, 1)
		w.Commit()
		w.Write(jobs, 3)
		w.Abort()
		surveytest.Commit(t, c, "g", jobs, 1)
		time.Sleep(time.Hour)
		want("", 0)
		w.Write(jobs, 1)
		time.Sleep(5 * time.Second)
		want("", 5*time.Second)
		time.Sleep(15 * time.Second)
		want(survey.Blocked, 20*time.Second)
		w.Commit()
		want("", 20*time.Second)
	})
}

func TestHistoryHidesWhatRightsHide(t *testing.T) {
	inBubble(t, func(t *testing.T, c *surveytest.Cluster) {
		w := surveytest.NewWriter(t, c, "")
		secret := survey.TopicPartition{Topic: "secret"}
		surveytest.Commit(t, c, "g", jobs, 0)
		surveytest.Commit(t, c, "g", secret, 0)
		surveytest.Commit(t, c, "hidden", jobs, 0)
		for range 20 {
			w.Write(secret, 10)
			time.Sleep(report.HistoryInterval)
			c.Sample(t.Context())
		}
		req := &kmsg.CreateACLsRequest{Version: 1}
		for kind, name := range map[kmsg.ACLResourceType]string{
			kmsg.ACLResourceTypeCluster: "kafka-cluster", kmsg.ACLResourceTypeGroup: "g",
			kmsg.ACLResourceTypeTopic: "jobs", kmsg.ACLResourceTypeTransactionalId: "tx",
		} {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kind, ResourceName: name, Principal: "User:al", Host: "*",
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Operation:           kmsg.ACLOperationDescribe,
				PermissionType:      kmsg.ACLPermissionTypeAllow,
			})
		}
		c.Request(t.Context(), survey.AnyNode, req)
		al := c.Servers[0].As("User:al", netip.MustParseAddr("10.0.0.8"))
		for name, want := range map[string]int{"": 1, "g": 1, "hidden": 0} {
			list, err := survey.Report[[]report.LagSeries](t.Context(), al, 1, report.KindLag, name)
			if err != nil || len(list) != want || want == 1 && list[0].Topic != "jobs" {
				t.Errorf("%q: %+v, %v", name, list, err)
			}
		}
		all := progressOf(t, c, "g")
		own := progressOf(t, al, "g")
		if all.Trend != report.FallingBehind || slices.Max(all.History) != 200 ||
			own.Trend != report.Steady || slices.Max(own.History) != 0 {
			t.Errorf("%+v, and with few rights %+v", all, own)
		}
		surveytest.NewWriter(t, c, "tx").Write(jobs, 1)
		time.Sleep(time.Minute)
		if progressOf(t, al, "g").Trend != survey.Blocked {
			t.Error("DESCRIBE is not enough to see that a transaction blocks")
		}
	}, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
}

func TestHealthySuspectHidesNoTroubledGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, c *surveytest.Cluster) {
		done := survey.TopicPartition{Topic: "secret"}
		w := surveytest.NewWriter(t, c, "tx")
		w.Write(done, 1)
		w.Commit()
		surveytest.Commit(t, c, "before-a-marker", done, 1)
		surveytest.Commit(t, c, "slow", jobs, 0)
		w = surveytest.NewWriter(t, c, "")
		for range 30 {
			w.Write(jobs, 10)
			time.Sleep(report.HistoryInterval)
			c.Sample(t.Context())
		}
		running := survey.ClusterFunc(
			func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
				resp, err := c.Request(ctx, node, req)
				if list, ok := resp.(*kmsg.ListGroupsResponse); ok {
					for i := range list.Groups {
						list.Groups[i].GroupState = "Stable"
					}
				}
				return resp, err
			})
		got := survey.TroubledGroups(t.Context(), running, survey.NewCounter(), 1)
		if len(got) != 1 || got[0].ID != "slow" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestHistoryKeepsAnHourAndRestsWithoutTraffic(t *testing.T) {
	inBubble(t, func(t *testing.T, c *surveytest.Cluster) {
		surveytest.Commit(t, c, "g", jobs, 0)
		var h survey.History
		var listings atomic.Int64
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() {
			h.Run(t.Context(), survey.ClusterFunc(
				func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
					if req.Key() == kmsg.ListGroups.Int16() {
						listings.Add(1)
					}
					return c.Request(ctx, node, req)
				}))
		})
		time.Sleep(10 * time.Minute)
		listings.Store(0)
		time.Sleep(time.Hour + time.Second)
		if n := listings.Load(); n > 13 {
			t.Errorf("an idle node has measured its groups %d times in an hour", n)
		}
		surveytest.NewWriter(t, c, "").Write(jobs, 7)
		time.Sleep(report.HistoryInterval)
		samples := seriesIn(&h, "g")[0].Samples
		traffic := h.Reports()[report.KindTrafficHistory]("", nil).([]report.Traffic)
		if len(samples) != 240 || samples[239] != 7 || len(traffic) != 241 ||
			traffic[240].RecordsIn != 7 {
			t.Error(samples, len(traffic))
		}
		if err := survey.DeleteGroup(t.Context(), c, "g"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(report.HistoryInterval)
		if len(seriesIn(&h, "")) != 0 {
			t.Error("the history outlives its group")
		}
	})
}

// withGroups adds groups that each read one of the topics.
func withGroups(t testing.TB, c *surveytest.Cluster, groups, topics int, partitions int32) {
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprint("topic-", i))
	}
	surveytest.NewTopics(t, c, partitions, names...)
	surveytest.Commit(t, c, "group-0", survey.TopicPartition{Topic: names[0]}, 0)
	for i := range groups {
		offsets := map[survey.TopicPartition]int64{}
		for index := range partitions {
			offsets[survey.TopicPartition{Topic: names[i%topics], Partition: index}] = 0
		}
		err := survey.SetOffsets(t.Context(), survey.At(c, 1), survey.ClassicGroup,
			fmt.Sprint("group-", i), offsets)
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	for partitions, want := range map[int32]int{1: 2000, 30: 20_000 / 30} {
		c := surveytest.Start(t)
		withGroups(t, c, 2100, 1, partitions)
		var h survey.History
		h.Sample(t.Context(), c)
		if len(seriesIn(&h, "")) != want {
			t.Errorf("%d series of %d partitions", len(seriesIn(&h, "")), partitions)
		}
	}
}

// BenchmarkHistory takes a sample of a node with traffic.
func BenchmarkHistory(b *testing.B) {
	for _, groups := range []int{1, 100, 5000} {
		b.Run(fmt.Sprint(groups, " groups"), func(b *testing.B) {
			c := surveytest.Start(b)
			withGroups(b, c, groups, min(groups, 1000), 6)
			w := surveytest.NewWriter(b, c, "")
			p := survey.TopicPartition{Topic: "topic-0"}
			var h survey.History
			for b.Loop() {
				w.Write(p, 1)
				h.Sample(b.Context(), c)
			}
		})
	}
}
