package doctor

import (
	"slices"
	"strings"
	"testing"

	"oncelog/protocol/report"
)

func TestTruncatedCommittedRecordsAreAWarning(t *testing.T) {
	for count, want := range []string{"", "/data/copy.", "/data/copy and 1 more like it."} {
		dir := report.HostDir{Path: "/data", Truncated: int64(count), FirstTruncated: "copy"}
		node := Node{Host: report.Host{Dirs: []report.HostDir{dir}}}
		found := Judge(Facts{Nodes: []Node{node}}).Findings
		i := slices.IndexFunc(found, func(f Finding) bool { return f.Check == "records" })
		if (i >= 0) != (count > 0) ||
			i >= 0 && (found[i].Status != Warning || !strings.HasSuffix(found[i].Evidence, want)) {
			t.Errorf("%d directories: %+v", count, found)
		}
	}
}
