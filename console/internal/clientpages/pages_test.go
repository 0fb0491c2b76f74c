package clientpages

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/protocol"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const hostile = "<script>\x1b[2J"

func send(t testing.TB, addr, id string, requests ...kmsg.Request) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	c := protocol.NewClient(conn, id)
	t.Cleanup(func() { c.Close() })
	for _, req := range requests {
		if _, err := c.Request(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPagesShowOneClientAcrossNodes(t *testing.T) {
	nodes := surveytest.StartThree(t)
	b := uitest.Over(t, nodes, Register)
	if page := b.Get(listPath); !strings.Contains(page, "No clients in the last hour") {
		t.Errorf("without clients: %s", page)
	}
	hello := &kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: "lib", ClientSoftwareVersion: "1.2",
	}
	missing := &kmsg.MetadataRequest{
		Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("missing")}},
	}
	send(t, nodes.Addrs[1], hostile, hello, missing)
	send(t, nodes.Addrs[2], hostile, missing)
	send(t, nodes.Addrs[0], "quiet", &kmsg.ListGroupsRequest{})

	var l list
	for query, want := range map[string]int{
		"": 2, "?show=problems": 1, "?q=QUIET": 1, "?topic=missing": 1, "?group=g": 0,
	} {
		b.JSON(listPath+query, &l)
		if l.Matches != want {
			t.Errorf("%q: %+v", query, l.Items)
		}
	}
	b.JSON(listPath+"?q=lib", &l)
	c := l.Items[0]
	if c.Open != 2 || !slices.Equal(c.Nodes, []int32{2, 3}) || c.Problems[0].Count != 2 {
		t.Errorf("%+v", c)
	}
	view := ui.URL(viewPath, "key", c.Key)
	for url, want := range map[string][]string{
		listPath: {"only asks for metadata", "last sent ListGroups", "1 problem"},
		view: {
			"lib 1.2", "change advertised.listeners",
			"Metadata for topic missing failed with UNKNOWN_TOPIC_OR_PARTITION",
		},
	} {
		page := b.Get(url)
		for _, text := range want {
			if !strings.Contains(page, text) || strings.Contains(page, "<script>") ||
				strings.Contains(page, "\x1b") {
				t.Errorf("%s lacks %q or has raw text: %s", url, text, page)
			}
		}
	}
	for url, want := range map[string]int{
		viewPath: http.StatusNotFound, listPath + "?show=x": http.StatusBadRequest,
	} {
		if status, _ := b.Status(url); status != want {
			t.Errorf("%s: status %d", url, status)
		}
	}

	withoutThird := survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			if node == 3 {
				return nil, context.DeadlineExceeded
			}
			return nodes.Request(ctx, node, req)
		})
	page := uitest.Over(t, withoutThird, Register).Get(view)
	if !strings.Contains(page, "The data of node 3 is missing") {
		t.Errorf("with a silent node: %s", page)
	}
}

// BenchmarkList shows 2,000 clients that have a group and two topics each.
func BenchmarkList(b *testing.B) {
	nodes := surveytest.Start(b, "create.topics=a:1:1,b:1:1")
	for i := range 2000 {
		id := fmt.Sprint("client-", i)
		send(b, nodes.Addrs[0], id, &kmsg.ApiVersionsRequest{}, &kmsg.MetadataRequest{Version: 9},
			&kmsg.HeartbeatRequest{Group: id}, &kmsg.ListOffsetsRequest{
				Version: 6, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "a"}, {Topic: "b"}},
			})
	}
	browser := uitest.Over(b, nodes, Register)
	for b.Loop() {
		browser.Get(listPath)
	}
}
