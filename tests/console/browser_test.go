//go:build browser

package console

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
	"oncelog/survey/health"
	"oncelog/survey/surveytest"
	"oncelog/tests/brokertest"
	"oncelog/tools"
)

func crawl(t *testing.T, args ...string) {
	cmd := exec.CommandContext(t.Context(), "node", append([]string{"crawl.js"}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

func TestBrowser(t *testing.T) {
	s := newStage(t)
	var more []string // for a second page
	for i := range 50 {
		more = append(more, fmt.Sprintf("sensor.%02d", i))
	}
	s.createTopics(1, more...)
	crawl(t, s.URL())
}

// Two buttons appear only when something is wrong: a transaction hangs, or a node leads too little.
func TestBrowserMendsACluster(t *testing.T) {
	nodes := brokertest.StartCluster(t, 3, "transaction.partition.verification.enable=false",
		"auto.leader.rebalance.enable=false")
	admin, err := tools.NewAdmin(map[string]string{"bootstrap.servers": nodes.Node(1).Addr()})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	c := admin.Cluster()
	create := kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000}
	create.Topics = []kmsg.CreateTopicsRequestTopic{
		{Topic: "orders", NumPartitions: 3, ReplicationFactor: 3},
	}
	if _, err := create.RequestWith(t.Context(), survey.At(c, survey.AnyNode)); err != nil {
		t.Fatal(err)
	}
	surveytest.NewWriter(t, c, "payments-1").Hanging().
		Write(survey.TopicPartition{Topic: "orders"}, 1)
	nodes.Node(2).Stop()
	nodes.Node(2).Restart()

	await := func(want string) {
		surveytest.Until(t, func(ctx context.Context) error {
			status, err := health.Examine(ctx, c)
			if err != nil {
				return err
			}
			open, err := survey.ListTransactions(ctx, c, nil)
			if err != nil {
				return err
			}
			got := fmt.Sprintf("%d troubled, %d hanging, balanced %t", len(status.Troubled),
				open.Hanging(), status.Nodes[1].Leaders == status.Nodes[1].Preferred)
			if got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
	await("0 troubled, 1 hanging, balanced false")
	crawl(t, nodes.Node(1).URL(), "/ui/nodes", "/ui/transactions")
	await("0 troubled, 0 hanging, balanced true")
}
