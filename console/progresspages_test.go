package console_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/internal/clusterpages"
	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// A watched is a node in a synctest bubble. Its group "g" has one member, which reads orders-0.
type watched struct {
	*uitest.Browser
	t       *testing.T
	cluster *surveytest.Cluster
	member  string
}

func watch(t *testing.T, body func(watched)) {
	synctest.Test(t, func(t *testing.T) {
		c := surveytest.StartOn(t, testenv.NewListener("10.0.0.1:9092"),
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
		surveytest.NewTopics(t, c, 1, "orders")
		surveytest.Commit(t, c, "g", orders, 0)
		joined, err := (&kmsg.JoinGroupRequest{
			Version: 3, Group: "g", SessionTimeoutMillis: 1_800_000, ProtocolType: "consumer",
			RebalanceTimeoutMillis: 60_000,
			Protocols:              []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}).RequestWith(t.Context(), survey.At(c, 1))
		if err != nil {
			t.Fatal(err)
		}
		c.Request(t.Context(), 1,
			&kmsg.SyncGroupRequest{Group: "g", Generation: 1, MemberID: joined.MemberID})
		body(watched{uitest.Over(t, c, func(s *ui.Site) {
			registerGroups(s)
			clusterpages.Register(s)
		}), t, c, joined.MemberID})
	})
}

// step commits an offset, and takes the next sample.
func (w watched) step(offset int64) {
	w.cluster.Request(w.t.Context(), 1, &kmsg.OffsetCommitRequest{
		Version: 7, Group: "g", Generation: 1, MemberID: w.member,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}},
	})
	time.Sleep(report.HistoryInterval)
	w.cluster.Sample(w.t.Context())
}

// want checks the list and the group's page.
func (w watched) want(green bool, phrases ...string) {
	w.t.Helper()
	for _, path := range []string{groupsPath, groupPath + "?name=g"} {
		page := w.Get(path)
		wantText(w.t, page, phrases...)
		if strings.Contains(page, "badge good") != green {
			w.t.Errorf("want green %t: %s", green, page)
		}
	}
}

func TestGroupThatFallsBehindIsNotGreen(t *testing.T) {
	watch(t, func(w watched) {
		w.want(true, "Stable")
		producer := surveytest.NewWriter(w.t, w.cluster, "")
		for i := range int64(24) {
			producer.Write(orders, 10)
			w.step(5 * i)
		}
		w.want(false, "3 min 15 s", "falling behind +20 a minute")
		wantText(w.t, w.Get(groupPath+"?name=g"), "Lag in the last hour, in offsets 125")
		wantText(w.t, w.Get(ui.Root), "The group g is falling behind.")
		w.step(240)
		w.want(true, "0 s", "steady")
		wantText(w.t, w.Get(ui.Root), "Healthy.")
	})
}

func TestGroupThatATransactionBlocksIsNotGreen(t *testing.T) {
	watch(t, func(w watched) {
		producer := surveytest.NewWriter(w.t, w.cluster, "tx")
		producer.Write(orders, 3)
		w.want(true, "Stable")
		w.step(0)
		w.want(false, "15 s", "blocked")
		w.step(3) // with read_uncommitted
		w.want(true, "0 s")
	})
}

func TestChartsStartWithTheLastHour(t *testing.T) {
	watch(t, func(w watched) {
		producer := surveytest.NewWriter(w.t, w.cluster, "")
		for range 300 {
			producer.Write(orders, 1)
			w.step(0)
		}
		time.Sleep(time.Second)
		var got struct {
			History []struct {
				AgeMillis int64
				Nodes     map[int32]report.Traffic
			}
		}
		w.JSON("/ui/traffic", &got)
		if got.History != nil {
			w.t.Error("a poll has the history")
		}
		w.JSON("/ui/traffic?history=true", &got)
		if h := got.History; len(h) != 241 || h[0].AgeMillis != 3_601_000 ||
			h[0].Nodes[1].RecordsIn != 60 || h[240].Nodes[1].RecordsIn != 300 {
			w.t.Errorf("%d samples, from %+v", len(h), h[0])
		}
	})
}
