package clusterpages

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui/uitest"
	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/health"
	"oncelog/survey/surveytest"
)

func shows(t *testing.T, b *uitest.Browser, url string, parts ...string) {
	t.Helper()
	page := b.Get(url)
	for _, part := range parts {
		if !strings.Contains(page, part) {
			t.Errorf("%s lacks %q: %s", url, part, page)
		}
	}
}

func findSetting(t *testing.T, b *uitest.Browser, node int32, name string) setting {
	t.Helper()
	var page settingsPage
	b.JSON(nodeURL(settingsPath, node, "q", name+"="), &page)
	for _, s := range page.Settings.Items {
		if s.Name == name {
			s.Doc = ""
			return s
		}
	}
	return setting{}
}

func TestASingleNodeHasItsPage(t *testing.T) {
	b := uitest.New(t, Register)
	withOrders(t, b.Addr, 1)
	surveytest.NewWriter(t, b.Cluster, "").Write(survey.TopicPartition{Topic: "orders"}, 5)
	shows(t, b, nodesPath, `href="/ui/nodes/view?id=1"`, ">devel<")
	shows(t, b, nodeURL(nodePath, 1), "PLAINTEXT://"+b.Addr, ">/data<", ">devel<")
	var page nodePage
	b.JSON(nodeURL(nodePath, 1), &page)
	if n := page.Node; n.State != health.Up || n.Replicas != 3 || n.Leaders != 3 ||
		len(n.Problems) > 0 || time.Since(page.Process.Started) > time.Hour ||
		len(page.Disks) != 1 || page.Disks[0].Replicas != 3 || page.Disks[0].LogBytes == 0 {
		t.Fatalf("%+v", page)
	}
	var list replicasPage
	b.JSON(nodeURL(replicasPath, 1, "sort", "size"), &list)
	if x := list.Replicas.Items[2]; x.Partition != 0 || x.Bytes != page.Disks[0].LogBytes ||
		x.Dir != "/data" || x.State != health.Leading {
		t.Errorf("%+v", list.Replicas)
	}
	for id, want := range map[string]int{"2": 404, "": 400, "x": 400, "4294967297": 400} {
		if status, body := b.Status(nodePath + "?id=" + id); status != want {
			t.Errorf("id %q: %d %s", id, status, body)
		}
	}
}

func TestSettingsHaveTheirSourcesAndNoSecret(t *testing.T) {
	const secret = "swordfish"
	b := uitest.New(t, Register, "log.disk.budget=5GB", "num.io.threads=3",
		"ssl.key.password="+secret, "listener.name.plaintext.ssl.keystore.password="+secret,
		"http.console.schema.registry.user.info=al:"+secret, "a.plugin.token="+secret,
		"sasl.oauthbearer.jwks.endpoint.url=https://al:"+secret+"@idp.invalid/keys")
	admin := kadm.NewClient(withOrders(t, b.Addr, 1))
	set := func(name, value string, nodes ...int32) {
		results, err := admin.AlterBrokerConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: name, Value: &value}}, nodes...)
		check(t, err)
		check(t, results[0].Err)
	}
	set("log.retention.ms", "60000")
	set("message.max.bytes", "5000")
	set("message.max.bytes", "7000", 1)
	const (
		startup = report.SourceStartup
		flag    = "command line"
	)
	for _, want := range []setting{
		{Name: "log.disk.budget", Value: "5GB", Source: startup, Origin: flag},
		{Name: "log.retention.ms", Value: "60000", Source: report.SourceCluster},
		{Name: "message.max.bytes", Value: "7000", Source: report.SourceNode},
		{Name: "slow.request.ms", Value: "500", Source: report.SourceDefault},
		{Name: "num.io.threads", Value: "3", Source: startup, Origin: flag, Ignored: true},
		{Name: "ssl.key.password", Secret: true, Source: startup, Origin: flag},
	} {
		testenv.Eventually(t, time.Minute, func() error {
			if got := findSetting(t, b, 1, want.Name); got != want {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return nil
		})
	}
	for _, b := range []*uitest.Browser{b, uitest.Over(t, earlier(b.Cluster), Register)} {
		var all, found settingsPage
		b.JSON(nodeURL(settingsPath, 1), &all)
		b.JSON(nodeURL(settingsPath, 1, "q", secret), &found)
		if all.Settings.Pages < 2 || all.Settings.Items[0].Source == report.SourceDefault ||
			found.Settings.Matches > 0 {
			t.Errorf("%+v, and the search finds %+v", all.Settings, found.Settings)
		}
		for i := range all.Settings.Pages {
			url := nodeURL(settingsPath, 1, "page", fmt.Sprint(i+1))
			if _, data := b.Status(url); strings.Contains(data+b.Get(url), secret) {
				t.Errorf("%s shows a secret", url)
			}
		}
	}
}

// earlier makes the nodes refuse report.KindNode, as those of v0.5.0 do.
func earlier(c survey.Cluster) survey.ClusterFunc {
	return func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if describe, ok := req.(*kmsg.DescribeClusterRequest); ok && report.Asked(describe) {
			if q, _ := report.QueryOf(describe); q.Kind == report.KindNode {
				return &kmsg.DescribeClusterResponse{ErrorCode: kerr.UnsupportedVersion.Code}, nil
			}
		}
		return c.Request(ctx, node, req)
	}
}

func TestANodeOfAnEarlierReleaseShowsWhatItHas(t *testing.T) {
	b := uitest.Over(t, earlier(surveytest.Start(t, "num.partitions=4")), Register)
	shows(t, b, nodeURL(nodePath, 1), ">devel<", "PLAINTEXT://")
	shows(t, b, nodeURL(settingsPath, 1), "runs an earlier release")
	if s := findSetting(t, b, 1, "num.partitions"); s.Value != "4" ||
		s.Source != report.SourceStartup {
		t.Errorf("%+v", s)
	}
}

func TestTheNodePagesNeedTheUsersRights(t *testing.T) {
	c := surveytest.Start(t, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	admin := kadm.NewClient(withOrders(t, c.Addrs[0], 1))
	b := uitest.Over(t, c.Servers[0].As("User:al", netip.MustParseAddr("127.0.0.1")), Register)
	expect := func(want string) {
		t.Helper()
		testenv.Eventually(t, time.Minute, func() error {
			var got []string
			for _, path := range []string{nodePath, replicasPath, settingsPath} {
				status, body := b.Status(nodeURL(path, 1))
				got = append(got, fmt.Sprint(status, strings.Repeat("+",
					min(strings.Count(body, `"orders"`), 1))))
			}
			if strings.Join(got, " ") != want {
				return fmt.Errorf("got %v, want %s, where + shows the topic", got, want)
			}
			return nil
		})
	}
	allow := func(acl *kadm.ACLBuilder, op kadm.ACLOperation) {
		_, err := admin.CreateACLs(t.Context(), acl.Allow("User:al").Operations(op).
			ResourcePatternType(kadm.ACLPatternLiteral))
		check(t, err)
	}
	expect("403 403 403")
	allow(kadm.NewACLs().Clusters(), kadm.OpDescribe)
	expect("200 200 403")
	allow(kadm.NewACLs().Topics("orders"), kadm.OpDescribe)
	expect("200 200+ 403")
	allow(kadm.NewACLs().Clusters(), kadm.OpDescribeConfigs)
	expect("200 200+ 200")
}

func TestALostNodeStillShowsItsReplicas(t *testing.T) {
	c := surveytest.StartThree(t)
	b := uitest.Over(t, c, Register)
	withOrders(t, c.Addrs[0], 3)
	survey.AwaitTopic(t.Context(), c, "orders", 3)
	if s := findSetting(t, b, 3, "node.id"); s.Value != "3" {
		t.Errorf("node 3 has %+v", s)
	}
	c.Stop(3)
	var page replicasPage
	testenv.WaitFor(t, time.Minute, "node 3 is fenced, and its replicas are offline", func() bool {
		b.JSON(nodeURL(replicasPath, 3, "q", "offline"), &page)
		return page.Node.State == health.Fenced && page.Replicas.Matches == 3
	})
	if x := page.Replicas.Items[0]; x.Bytes != -1 || x.Leader == 3 || page.Node.OutOfSync != 3 ||
		page.Node.Preferred != 1 || len(page.Silent) != 1 {
		t.Errorf("%+v", page)
	}
	shows(t, b, nodeURL(nodePath, 3), "Node 3 is fenced: it is stopped", c.Addrs[2])
	shows(t, b, nodeURL(settingsPath, 3), "The settings are unknown")
	if page := b.Get(nodeURL(nodePath, 2)); strings.Contains(page, "notice") {
		t.Error("node 2 has the problem of node 3:", page)
	}
}

// The metadata lists 100,000 topics more than the node has.
func TestOnlyOnePageOfReplicasIsMeasured(t *testing.T) {
	c := surveytest.Start(t)
	var requests, measured atomic.Int64
	b := uitest.Over(t, survey.ClusterFunc(func(
		ctx context.Context, node int32, req kmsg.Request,
	) (kmsg.Response, error) {
		requests.Add(1)
		if dirs, ok := req.(*kmsg.DescribeLogDirsRequest); ok {
			measured.Add(int64(len(dirs.Topics)))
		}
		resp, err := c.Request(ctx, node, req)
		if meta, ok := resp.(*kmsg.MetadataResponse); ok {
			partitions := []kmsg.MetadataResponseTopicPartition{{Leader: 1, Replicas: []int32{1}}}
			for i := range 100_000 {
				meta.Topics = append(meta.Topics, kmsg.MetadataResponseTopic{
					Topic: new(fmt.Sprintf("t%06d", i)), Partitions: partitions,
				})
			}
		}
		return resp, err
	}), Register)
	var page replicasPage
	b.JSON(nodeURL(replicasPath, 1, "page", "2000"), &page)
	if l := page.Replicas; l.Total != 100_000 || l.Items[49].Topic != "t099999" ||
		requests.Load() > 10 || measured.Load() != 50 {
		t.Errorf("%d requests measured %d topics: %+v", requests.Load(), measured.Load(), l)
	}
}
