package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// Node 3 has the only replica of "single" and one of the two of "pair", and then stops.
func TestLostNodeIsExplained(t *testing.T) {
	c := surveytest.StartThree(t, "offsets.topic.replication.factor=3",
		"transaction.state.log.replication.factor=3")
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000}
	for name, replicas := range map[string][]int32{"single": {3}, "pair": {2, 3}} {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: name, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
				{Replicas: replicas},
			},
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas",
				Value: new("2")}},
		})
	}
	if _, err := c.Request(t.Context(), survey.AnyNode, create); err != nil {
		t.Fatal(err)
	}
	surveytest.Commit(t, c, "g", survey.TopicPartition{Topic: "single"}, 0)
	await := func(subject Subject, name, code, evidence string) {
		t.Helper()
		surveytest.Until(t, func(ctx context.Context) error {
			e, err := Explain(ctx, c, subject, name, Options{})
			if err != nil || len(e.Findings) == 0 || e.Findings[0].Code != code ||
				!strings.Contains(e.Findings[0].Evidence[0], evidence) ||
				!slices.Contains(e.InOrder, "ACLs") {
				return fmt.Errorf("want %s: %+v, %w", code, e, err)
			}
			return nil
		})
	}
	await(Topic, "pair", "nobody-produces", "never")
	await(Group, "g", "no-member", "Empty")
	c.Stop(3)
	await(Topic, "pair", "under-min-isr", "Of the replicas [2 3] of pair-0, only [2] are in sync")
	await(Group, "g", "no-leader", "single-0 has no leader. Its replicas are on the nodes [3], "+
		"and it waits for [3].")
}
