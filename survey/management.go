package survey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// DescribeManagement returns what the controller does by itself. name is "" or report.Preview.
func DescribeManagement(ctx context.Context, c Cluster, name string) (report.Management, error) {
	return Report[report.Management](ctx, c, AnyNode, report.KindManagement, name)
}

// Command has the active controller run a command. A refusal is the controller's own sentence.
func Command(ctx context.Context, c Cluster, cmd report.Command) error {
	return command(ctx, c, cmd, nil)
}

// command also decodes the result, unless that is nil.
func command(ctx context.Context, c Cluster, cmd report.Command, result any) error {
	resp, err := cmd.Request().RequestWith(ctx, At(c, AnyNode))
	switch {
	case err != nil:
		return err
	case resp.ErrorCode == 0 && result != nil:
		return report.ReadResult(resp, result)
	case resp.ErrorCode == kerr.BrokerIDNotRegistered.Code &&
		report.ReadResult(resp, new(json.RawMessage)) != nil:
		return ErrEarlierRelease
	case resp.ErrorCode == kerr.InvalidRequest.Code && resp.ErrorMessage != nil,
		resp.ErrorCode == kerr.BrokerIDNotRegistered.Code && resp.ErrorMessage != nil:
		return errors.New(*resp.ErrorMessage)
	case resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code:
		return CodeError(resp.ErrorCode, new("the user needs ALTER on the cluster"))
	}
	return CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// SetManaged sets balancer.enable for the whole cluster.
func SetManaged(ctx context.Context, c Cluster, on bool) error {
	return SetDefaults(ctx, c, map[string]*string{"balancer.enable": new(strconv.FormatBool(on))},
		false)
}

// Activity returns what the balancer is doing, as a phrase.
func Activity(m *report.Management) string {
	text := "at rest"
	if m.Planned > 0 {
		text = fmt.Sprintf("%s planned, %s to copy", prose.Count(m.Planned, "reassignment"),
			prose.Bytes(m.PlannedBytes))
	} else if m.Moving > 0 {
		text = "waiting for " + prose.Count(m.Moving, "reassignment") + " to end"
	}
	return text + PaceLimit(m)
}

// PaceLimit returns a clause about the node that limits its copies the most, or "".
func PaceLimit(m *report.Management) string {
	var slowest report.ManagedNode
	for _, n := range m.Nodes {
		if n.Pace > 0 && (slowest.Pace == 0 || n.Pace < slowest.Pace) {
			slowest = n
		}
	}
	if slowest.Pace == 0 || m.Moving == 0 {
		return ""
	}
	return fmt.Sprintf(", throttled by produce latency on node %d", slowest.ID)
}
