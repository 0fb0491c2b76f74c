package survey_test

import (
	"slices"
	"testing"

	"oncelog/protocol/report"
	"oncelog/survey"
)

func down(node int32, what, why string) report.BucketProblem {
	return report.BucketProblem{Node: node, What: "cannot " + what, Why: why, Kind: "down"}
}

func TestOutageOfTheBucketIsOneProblem(t *testing.T) {
	type problems = []report.BucketProblem
	damage := report.BucketProblem{
		Node: 1, Topic: "t", What: "finds a tier incomplete", Why: "lost", Kind: "damaged",
	}
	for name, c := range map[string]struct {
		status report.BucketStatus
		want   []string
	}{
		"no problem": {},
		"all nodes, with a late backup": {
			report.BucketStatus{
				TieredTopics: 1, IntervalMillis: 1000, AgeMillis: 600_000, Problems: problems{
					down(1, "write a backup", "node 3: t-0: refused"),
					down(1, "read tiered records", "t-0: refused"),
					down(2, "use the bucket", "refused"), down(3, "use the bucket", "refused"),
				},
			},
			[]string{"nodes 1, 2 and 3 cannot use the bucket: refused. Meanwhile no backup is " +
				"written (the last is 10m0s old), their tiered records cannot be read, and they " +
				"cannot copy segments, which stay on the disks"},
		},
		"the director is not blamed for another node": {
			report.BucketStatus{Problems: problems{
				down(1, "write a backup", "node 2: no key"), down(2, "use the bucket", "no key"),
			}},
			[]string{"node 2 cannot use the bucket: no key. Meanwhile no backup is written"},
		},
		"only reads fail, beside damage and a late backup": {
			report.BucketStatus{
				TieredTopics: 1, IntervalMillis: 1000, AgeMillis: 600_000,
				Problems: problems{damage, down(1, "read tiered records", "t-0: refused")},
			},
			[]string{
				"node 1 cannot use the bucket: t-0: refused. Meanwhile its tiered records " +
					"cannot be read",
				"node 1 finds a tier incomplete: lost", "the last backup is 10m0s old",
			},
		},
	} {
		if got := survey.BucketProblems(&c.status); !slices.Equal(got, c.want) {
			t.Errorf("%s:\n got %q\nwant %q", name, got, c.want)
		}
	}
}
