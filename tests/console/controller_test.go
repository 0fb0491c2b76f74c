package console

import (
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// A node that is only a controller has no console, so a broker asks it.
func TestAControllerReportsItsVersionAndSettings(t *testing.T) {
	nodes := brokertest.NewCluster(t, 1)
	nodes.Add("controller").Set("slow.request.ms=1234")
	nodes.Start()
	page := func(path string) string { return get(t, nodes.Node(1).URL()+path+"&format=json") }
	testenv.WaitFor(t, time.Minute, "the list has the version of node 2", func() bool {
		return strings.Contains(page("/ui/nodes?"), `"2":"v`)
	})
	for path, want := range map[string]string{
		"/ui/nodes/view?id=2":            `"roles":"controller"`,
		"/ui/nodes/replicas?id=2":        `"total":0`,
		"/ui/nodes/settings?id=2&q=slow": `"value":"1234","source":"startup"`,
	} {
		if got := page(path); !strings.Contains(got, want) || strings.Contains(got, "silent") {
			t.Errorf("%s lacks %s: %s", path, want, got)
		}
	}
}
