package brokertest_test

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// A node is killed, stopped and wiped, and serves HTTP on the same address after each restart.
func TestNodeKeepsItsAddressesAcrossRestarts(t *testing.T) {
	c := brokertest.StartCluster(t, 1)
	n := c.Node(1)
	for _, end := range []func(){n.Kill, n.Stop, func() {
		c.Stop()
		n.Wipe()
	}} {
		end()
		n.Restart()
		resp, err := http.Get(n.URL() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if got := strings.Count(n.Logs(), "msg=ready "); got != 4 {
		t.Errorf("the logs have %d ready lines, want 4", got)
	}
}

// An invalid setting overrides the node id, so the process exits and names it.
func TestLaterSettingWins(t *testing.T) {
	n := brokertest.NewCluster(t, 1, "node.id=one").Node(1)
	n.Launch()
	if log := n.WaitRefused(); !strings.Contains(log, "node.id") {
		t.Errorf("the log does not name the setting:\n%s", log)
	}
}
