package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// Each letter is a node: a voter, a controller without a vote, or a broker. Capitals are silent.
func TestQuorumFindings(t *testing.T) {
	for nodes, want := range map[string]string{
		"v":      "",
		"vvvcbB": "ok -1",
		"vbb":    "warning -1",
		"vvvv":   "warning -1",
		"vvVC":   "failure 3 warning 4 ok -1",
	} {
		var f Facts
		for i, kind := range strings.ToLower(nodes) {
			m := survey.QuorumMember{ID: int32(i + 1), Voter: kind == 'v', Silent: nodes[i] < 'a'}
			if kind != 'b' {
				m.Listeners = make([]kmsg.DescribeQuorumResponseNodeListener, 1)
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
