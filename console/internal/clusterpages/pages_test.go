package clusterpages

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withOrders creates a topic, and returns a transactional producer for it.
func withOrders(t *testing.T, addr string, replicas int16) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("orders"),
		kgo.TransactionalID("x"))
	check(t, err)
	t.Cleanup(client.Close)
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 3, replicas, nil, "orders")
	check(t, err)
	return client
}

func TestOverviewAndTrafficCount(t *testing.T) {
	b := uitest.New(t, Register)
	client := withOrders(t, b.Addr, 1)
	check(t, client.BeginTransaction())
	check(t, client.ProduceSync(t.Context(),
		kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr())
	var o overview
	b.JSON(ui.Root, &o)
	if o.Bootstrap != b.Addr || o.NodesUp != 1 || o.OpenTransactions != 1 ||
		o.Topics != 1 || o.Partitions != 3 || len(o.Disks) != 1 {
		t.Errorf("%+v", o)
	}
	poll := func() report.Traffic {
		var polled traffic
		b.JSON(trafficPath, &polled)
		return polled.Nodes[1]
	}
	before := poll()
	_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "orders")
	check(t, err)
	if after := poll(); before.RecordsIn != 2 || before.BytesIn == 0 || before.Connections == 0 ||
		after.RecordsIn != 2 || len(after.ProduceLatency) == 0 {
		t.Errorf("%+v, and without the topic %+v", before, after)
	}
}

func TestALostNodeIsShownWithItsPartitions(t *testing.T) {
	c := surveytest.StartThree(t)
	b := uitest.Over(t, c, Register)
	withOrders(t, c.Addrs[0], 1)
	if page := b.Get(nodesPath); strings.Count(page, ">up<") != 3 {
		t.Error(page)
	}
	if status, body := b.Post(nodesPath + "/elect"); !strings.Contains(body, "Moved 0 leaders") {
		t.Error(status, body)
	}
	c.Stop(3)
	var n nodes
	for b.JSON(nodesPath, &n); n.Troubled.Total == 0; b.JSON(nodesPath, &n) {
		if n.Healthy {
			t.Fatalf("%+v", n.Status)
		}
	}
	for path, want := range map[string]string{
		ui.Root:     `href="/ui/nodes">Offline, no reads or writes: 1 partition.`,
		nodesPath:   `href="/ui/topics/view?name=orders"`,
		trafficPath: `"silent":[{"node":3`,
	} {
		if page := b.Get(path); !strings.Contains(page, want) {
			t.Errorf("%s lacks %s: %s", path, want, page)
		}
	}
	for _, path := range []string{ui.Root, nodesPath} {
		if page := b.Get(path); !strings.Contains(page, "with only one replica: orders") {
			t.Errorf("%s lacks the warning: %s", path, page)
		}
	}
}

func TestAStalledMoveIsShownWithItsReason(t *testing.T) {
	c := surveytest.StartThree(t)
	b := uitest.Over(t, c, Register)
	withOrders(t, c.Addrs[0], 1)
	survey.AwaitTopic(t.Context(), c, "orders", 3)
	p := survey.TopicPartition{Topic: "orders"}
	surveytest.NewWriter(t, c, "").Write(p, 1)
	from, err := survey.Assignments(t.Context(), c, []string{p.Topic})
	check(t, err)
	m := survey.NewReassignment(p, from[p], []int32{1, 2, 3})
	_, err = survey.ThrottleMoves(t.Context(), c,
		map[survey.TopicPartition]survey.Reassignment{p: m}, 0)
	check(t, err)
	_, err = survey.Reassign(t.Context(), c, map[survey.TopicPartition][]int32{p: m.To()},
		survey.ReassignOptions{})
	check(t, err)
	for _, c := range [][2]string{
		{ui.Root, "The reassignments of 1 partition are stalled: paused"},
		{nodesPath, "Paused by a throttle of 0: orders-0."},
		{nodesPath, "Every partition has a leader"},
		{nodesPath, ">broker,controller<"},
	} {
		if page := b.Get(c[0]); !strings.Contains(page, c[1]) {
			t.Errorf("%s lacks %s: %s", c[0], c[1], page)
		}
	}
}

func TestOverviewSaysThatTheBudgetRefusesProducers(t *testing.T) {
	pages := func(tight bool) string {
		c := surveytest.Start(t)
		return uitest.Over(t, survey.ClusterFunc(func(
			ctx context.Context, node int32, req kmsg.Request,
		) (kmsg.Response, error) {
			describe, ok := req.(*kmsg.DescribeClusterRequest)
			if !ok || !report.Asked(describe) {
				return c.Request(ctx, node, req)
			}
			var answer any = report.Traffic{BudgetTight: tight}
			if q, _ := report.QueryOf(describe); q.Kind == report.KindDisk {
				answer = report.DiskUsage{Disks: []report.Disk{{Stage: report.StageRefusing}}}
			}
			resp := kmsg.NewPtrDescribeClusterResponse()
			return resp, report.Put(resp, answer)
		}), Register).Get(ui.Root)
	}
	const want = `href="/ui/disk">Node 1 is refusing producers`
	if page := pages(true); !strings.Contains(page, want) || strings.Contains(pages(false), want) {
		t.Error(page)
	}
}
