package main

import (
	"testing"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestTopicCommands(t *testing.T) {
	c := surveytest.Start(t)
	env := []string{"ONCELOG_BOOTSTRAP_SERVER=" + c.Addrs[0]}
	runSteps(t, env, []step{
		{"topic create orders -p 2 retention.ms=7d segment.bytes=1GiB", 0,
			"the topic orders with 2 partitions and 1 replica. retention.ms=604800000 (7d)"},
		{"topic create orders", 1, "--if-not-exists"},
		{"topic create orders -p 9 --if-not-exists --json", 0, `"created": false, "partitions": 2`},
		{"topic create prices cleanup.policy=compact", 0, "Using ONCELOG_BOOTSTRAP_SERVER"},
		{"topic create x 6", 2, "a setting is KEY=VALUE"},
		{"topic create x -p 0", 2, "from 1 to"},
		{"topic create x -r 2", 1, "INVALID_REPLICATION_FACTOR"},
		{"topic create x retension.ms=1", 1, "did you mean retention.ms?"},
		{"topic create x log.roll.ms=1", 1, "did you mean segment.ms?"},
		{"topic create x --set retention.ms=1", 2, "write just retention.ms=1"},
		{"topic create x/y", 2, "a name has"},
		{"topic describe ordres", 1, "did you mean orders?"},
		{"topic set x retention.ms=1", 1, "there is no topic"},
		{"topic grow x -p 2", 1, "there is no topic"},
		{"topic trim x --all", 1, "there is no topic"},
		{"topics", 0, "NOTE orders 2 1 0 0 B - prices 1 1 0 0 B -"},
		{"topic list x*", 0, "There are no topics."},
		{"topic set orders retention.ms=1h --reset segment.bytes", 0, "(7d) to 3600000 (1h)"},
		{"topic set orders retention.ms=2h flush.messages=x", 1, "flush.messages"},
		{"topic set orders --reset retention.m", 1, "did you mean retention.ms?"},
		{"topic describe orders", 0, "FROM retention.ms 3600000 (1h) topic cleanup.policy"},
		{"topic set orders retention.ms=unlimited --json", 0, `"from": "3600000", "to": "-1"`},
		{"topic grow orders -p 3", 0, "now has 3 partitions"},
		{"topic grow orders -p 3", 0, "already has 3 partitions"},
		{"topic grow orders -p 2", 1, "cannot shrink"},
	})
	surveytest.NewWriter(t, c, "").Write(ordersZero, 3)
	aborted := surveytest.NewWriter(t, c, "aborted")
	aborted.Write(ordersZero, 1)
	if aborted.Abort() != nil {
		t.Fatal("the abort has failed")
	}
	surveytest.AwaitEnd(t, c, "aborted")
	surveytest.NewWriter(t, c, "live").Write(ordersZero, 2)
	surveytest.NewWriter(t, c, "").Write(survey.TopicPartition{Topic: "orders", Partition: 1}, 1)
	surveytest.Commit(t, c, "billing", ordersZero, 1)
	runSteps(t, env, []step{
		{"topic list", 0, "1 with an open transaction"},
		{"topic list", 0, "!__consumer_offsets"},
		{"topic list --all --json", 0, "__consumer_offsets"},
		{"topic describe orders", 0, "SIZE 0 1 1 1 0 5 7 6 3"},
		{"topic describe orders", 0, "billing classic Empty 0 5 2 1 open transaction"},
		{"topic describe orders --json", 0, `"transactionalId": "live"`},
		{"topic trim orders", 2, "either --before or --all"},
		{"topic trim orders --before -5", 2, "is not an offset"},
		{"topic trim orders --before 1", 1, "an offset belongs to one partition"},
		{"topic trim orders --before 8 --partition 0", 1, "ends at offset 7"},
		{"topic trim orders --all --partition 3", 1, "the last partition of orders is 2"},
		{"topic trim prices --all", 1, "only compacted"},
		{"topic trim orders --before 9999w", 0, "Deleted 0 records"},
		{"topic trim orders --all --dry-run", 0,
			"would delete 5 records of orders. Some were not read by billing"},
		{"topic trim orders --before 1 --partition 0", 0, "!billing"},
		{"topic trim orders --before 2999-01-01", 0,
			"0 1 5 3 an open transaction keeps the rest 1 0 1"},
		{"topic describe orders", 0, "SIZE 0 1 1 1 5 5 7 2 0"},
		{"topic delete __consumer_offsets", 1, "the broker's own state"},
		{"topic delete orders price", 1, "did you mean prices?"},
		{"topic delete orders prices x --if-exists --json", 0, `"deleted": [ "orders", "prices" ]`},
		{"topic list", 0, "There are no topics."},
	})
}

// Each step goes to another node than the one before, and must see its change.
func TestTopicCommandsInACluster(t *testing.T) {
	c := surveytest.StartThree(t)
	nodes := []string{"$1", c.Addrs[0], "$2", c.Addrs[1], "$3", c.Addrs[2]}
	runSteps(t, nil, []step{
		{"topic create orders -p 2 -r 3 -b $1", 0, "2 partitions and 3 replicas"},
		{"topic grow orders -p 3 -b $2", 0, "now has 3"},
		{"topic list -b $3", 0, "orders 3 3"},
	}, nodes...)
	writer := surveytest.NewWriter(t, c, "")
	for i := range int32(3) {
		writer.Write(survey.TopicPartition{Topic: "orders", Partition: i}, 2)
	}
	runSteps(t, nil, []step{
		{"topic trim orders --all -b $1", 0, "Deleted 6 records"},
		{"topic describe orders -b $2", 0, "all 0 0"},
		{"topic delete orders -b $3", 0, "Deleted"},
		{"topic list -b $1", 0, "There are no topics."},
	}, nodes...)
}

func TestSettingsWithUnits(t *testing.T) {
	for arg, want := range map[string]string{
		"a.ms=-1": "-1", "a.ms=1h30m": "5400000", "a.ms=1.5s": "1500", "a.ms=2w": "1209600000",
		"a.ms=5ms": "5", "a.bytes=1kb": "1000", "a.bytes=1.5 GiB": "1610612736", "a.bytes=7B": "7",
		"a.bytes=2M": "2000000", "retention.bytes=unlimited": "-1", "a=7d": "7d",
		"a.ms=1M": "", "a.ms=": "", "a.ms=-1d": "", "a.ms=1d2": "", "a.ms=0.5ms": "",
		"a.ms=9999999999999w": "", "a.bytes=9999999P": "", "a.bytes=1.5": "", "a.bytes=1d": "",
		"a.ms=unlimited": "", "a.ms=1.5": "",
	} {
		settings, err := parseTopicSettings([]string{arg})
		got := ""
		for _, got = range settings {
		}
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v; want %q", arg, got, err, want)
		}
	}
}

func TestVerbsYieldToNames(t *testing.T) {
	c := surveytest.Start(t)
	surveytest.NewTopics(t, c, 1, "orders")
	surveytest.Commit(t, c, "move", ordersZero, 0)
	surveytest.NewWriter(t, c, "live").Write(ordersZero, 1)
	runSteps(t, nil, []step{
		{"groups list -b $B", 0, "move classic Empty 0 1"},
		{"-b $B group list --json", 0, `"groups": [`},
		{"groups -b $B move", 0, "The classic group move"},
		{"groups describe move -b $B", 0, "The classic group move"},
		{"groups describe -b $B", 2, "expected a name"},
		{"groups describe list -b $B", 1, `there is no group "list"`},
		{"groups list move -b $B", 2, "expected the name of one group"},
		{"topic --bootstrap-server=$B list", 0, "orders"},
		{"queues -b $B", 0, "There are no share groups."},
		{"transactions list -b $B", 0, "1 open transaction"},
		{"transaction describe live -b $B", 0, "The latest transaction of live is open."},
		{"clients list -b $B --json", 0, `"clients"`},
		{"clients describe list -b $B", 1, `no client has used the id "list"`},
		{"cluster status -b $B --json", 0, `"healthy": true`},
	}, "$B", c.Addrs[0])
	surveytest.Commit(t, c, "list", ordersZero, 0)
	surveytest.Commit(t, c, "describe", ordersZero, 0)
	runSteps(t, nil, []step{
		{"groups list -b $B", 0, "The classic group list"},
		{"groups describe -b $B", 0, "The classic group describe"},
		{"groups describe list -b $B", 0, "The classic group list"},
		{"queue list -b $B", 0, "There are no share groups."},
	}, "$B", c.Addrs[0])
}
