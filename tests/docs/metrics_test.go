package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/docstest"
)

// metricGroups are the sections of docs/metrics.md. A pattern matches the start of a name after
// "oncelog_", and the last section that matches takes the metric.
var metricGroups = []struct{ title, pattern, note string }{
	{"Requests and connections", "request|connections|network|fetch_session|traces|build_info", ""},
	{"Topics and partitions", "topic|partition|truncated|deleted_topic", ""},
	{"Transactions", "transaction", ""},
	{"Groups and coordinators", "group|consumer_group|streams|coordinator|kafka_group",
		"A node reports the groups that it coordinates."},
	{"Share groups", "share", ""},
	{"Disks and compaction", "disk|fsync|cleaner", ""},
	{"Disk budget", "disk_budget", "These exist only while `log.disk.budget` is set."},
	{"Metadata", "controller", ""},
	{"Clusters",
		"balancer|replication|" +
			"controller_(suspect|voters|\\w+_brokers|offline|preferred|moving|blocked|fragile)",
		"These exist only on the nodes of a cluster."},
	{"Mirror", "mirror", "These are 0 unless the cluster is [a mirror](migration.md)."},
	{"Backups and tiered storage", "backup|bucket|tiered",
		"These are 0 without [a bucket](backup.md)."},
	{"Security and quotas", "auth|tls|http|quota",
		"The metrics for logins, TLS and authorization exist only where that feature is enabled."},
	{"Kubernetes", "held", "These are 0 outside [the chart](kubernetes.md)."},
	{"Console", "console", ""},
	{"Client telemetry", "client_telemetry",
		"Metrics that clients push (KIP-714) appear as `kafka_client_*`. These count the pushes."},
}

func TestMetricsPage(t *testing.T) {
	rows := make([]string, len(metricGroups))
	patterns := make([]*regexp.Regexp, len(metricGroups))
	for i, g := range metricGroups {
		patterns[i] = regexp.MustCompile("^(oncelog_)?(" + g.pattern + ")")
	}
metrics:
	for _, m := range definedMetrics(t) {
		for i, pattern := range slices.Backward(patterns) {
			if pattern.MatchString(m.name) {
				rows[i] += docstest.Row(
					docstest.Code(m.name), m.kind, docstest.Code(m.labels...), m.help)
				continue metrics
			}
		}
		t.Errorf("%s belongs to no section in metricGroups", m.name)
	}
	var sections []string
	for i, g := range metricGroups {
		if rows[i] == "" {
			t.Fatalf("no metric for the section %s", g.title)
		}
		sections = append(sections, strings.TrimSpace("## "+g.title+"\n\n"+g.note)+"\n\n"+
			docstest.Header("Metric", "Type", "Labels", "Meaning")+rows[i])
	}
	docstest.Section(t, root+"/docs/metrics.md", "metrics", strings.Join(sections, "\n"))
}
