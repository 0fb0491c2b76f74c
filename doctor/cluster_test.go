package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// Each letter is a node: a voter, a controller without a vote, or a broker. Capitals are silent.
func TestQuorumFindings(t *testing.T) {
	for nodes, want := range map[string]string{
		"v":      "",
		"vvvcbB": "ok -1",
		"vbb":    "warning -1",
		"vvvv":   "warning -1",
		"vb":     "ok -1",
		"vvVC":   "failure 3 warning 4",
	} {
		var f Facts
		for i, kind := range strings.ToLower(nodes) {
			m := survey.QuorumMember{ID: int32(i + 1), Voter: kind == 'v', Silent: nodes[i] < 'a'}
			if kind != 'b' {
				m.Listeners = make([]kmsg.DescribeQuorumResponseNodeListener, 1)
			} else {
				f.Nodes = append(f.Nodes, Node{})
			}
			f.Quorum.Members = append(f.Quorum.Members, m)
		}
		var got []string
		for _, x := range Judge(f).Findings {
			if x.Check == "quorum" {
				got = append(got, fmt.Sprint(x.Status, " ", x.Node))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", nodes, got, want)
		}
	}
}

func TestALostControllerIsReportedOnce(t *testing.T) {
	var f Facts
	for id := range int32(12) {
		f.Nodes = append(f.Nodes, Node{Host: report.Host{
			Node: id, Links: []report.HostLink{{Node: 20, Error: fmt.Sprint("refused ", id)}},
		}})
	}
	check := func(want ...string) {
		t.Helper()
		var got []string
		for _, x := range Judge(f).Findings {
			if x.Status == Failure && (x.Check == "quorum" || x.Check == "links") {
				got = append(got, x.Evidence)
			}
		}
		for i := range want {
			if len(got) != len(want) || !strings.Contains(got[i], want[i]) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	f.NoController = true
	check("There is no controller", "refused 0. Neither can node 1, node 2")
	f.NoController = false
	f.Quorum.Members = []survey.QuorumMember{{ID: 1}, {ID: 20, Voter: true, Silent: true}}
	check("does not hear from it. Node 0 cannot use")
}
