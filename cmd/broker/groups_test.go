package main

import (
	"strings"
	"testing"
	"time"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestGroupsAndTransactionsCommands(t *testing.T) {
	c := surveytest.Start(t, "transaction.partition.verification.enable=false",
		"transaction.two.phase.commit.enable=true")
	orders := survey.TopicPartition{Topic: "orders"}
	surveytest.NewTopics(t, c, 1, "orders")
	w := surveytest.NewWriter(t, c, "")
	w.Age = time.Hour
	w.Write(orders, 3)
	surveytest.NewWriter(t, c, "live").Write(orders, 2)
	surveytest.NewWriter(t, c, "lost").Hanging().Write(orders, 1)
	surveytest.NewTopics(t, c, 1, "other")
	surveytest.NewTwoPhaseWriter(t, c, "sink").Write(survey.TopicPartition{Topic: "other"}, 1)
	surveytest.Commit(t, c, "g", orders, 1)
	surveytest.Commit(t, c, "\x1b[2J\t", orders, 6)
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"groups", 0, `\x1b[2J\t classic Empty 0 0 0 orders 0s - g classic Empty 0 5 2 orders ` +
			`1h0m`},
		{"groups other", 1, `there is no group "other"`},
		{"groups move g --to -1", 0, "orders 0 1 0 0 1 - Nothing has changed"},
		{"groups g", 0, "orders 0 1 0 3 6 5 2 1h0m"},
		{"groups move g --to +1 --execute --json", 0, `"applied": true`},
		{"groups g --json", 0, `"offset": 2`},
		{"groups move g --to soon", 2, "is not earliest"},
		{"groups move g --to 0 --topic=", 2, "expected a name"},
		{"groups move g --to 0 --partition 0", 2, "needs --topic"},
		{"groups move g --to 0 --topic order", 1, "did you mean orders?"},
		{"transactions abort --topic=order --partition=0 --offset=5", 1, "did you mean orders?"},
		{"transactions", 1, "abort --topic=orders --partition=0 --offset=5"},
		{"transactions abort", 2, "expected a transactional id"},
		{"transactions abort --topic=orders --partition=0 --offset=3", 1, `by its id "live"`},
		{"transactions abort --topic=orders --partition=0 --offset=5", 0, "Aborted the hanging"},
		{"transactions", 0, "orders 0 3 7 3 live"},
		{"transactions abort live --min-age 1h", 1, "nothing was aborted"},
		{"transactions abort lost", 1, "has no open transaction"},
		{"transactions abort live", 0, "Aborted the transaction of live in 1 partition"},
		{"transactions describe sink", 0, "s none "},
		{"transactions abort sink", 0, survey.AbortWarning},
	} {
		args := append(strings.Fields(step.line), "--bootstrap-server", c.Addrs[0])
		code, stdout, stderr := execute(t, nil, args...)
		if got := strings.Join(strings.Fields(stdout+stderr), " "); code != step.code ||
			!strings.Contains(got, step.want) {
			t.Errorf("%s: exit code %d, want %d and %q in\n%s%s",
				step.line, code, step.code, step.want, stdout, stderr)
		}
	}
}
