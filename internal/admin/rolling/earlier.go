package rolling

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// turnKey is unknown to every release, and so has no effect on a node.
func turnKey(node int32) string { return fmt.Sprint("restart.turn.of.node.", node) }

// invite gives a node of an earlier release its turn, or takes that back.
func invite(ctx context.Context, c survey.Cluster, node int32, hasTurn bool) error {
	var value *string
	if hasTurn {
		value = new("true")
	}
	return survey.SetDefaults(ctx, c, map[string]*string{turnKey(node): value}, false)
}

// withdraw also runs after an interruption. If it fails, HasTurn still checks the cluster.
func withdraw(ctx context.Context, c survey.Cluster, node int32) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookTime)
	defer cancel()
	_ = invite(ctx, c, node, false)
}

// HasTurn reports whether a command waits for a node of an earlier release to restart, and whether
// the cluster can spare that node now.
func HasTurn(ctx context.Context, c survey.Cluster, node int32) (bool, error) {
	req := &kmsg.DescribeConfigsRequest{Version: 1}
	req.Resources = append(req.Resources,
		kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker})
	resp, err := req.RequestWith(ctx, survey.At(c, survey.AnyNode))
	if err != nil || len(resp.Resources) != 1 {
		return false, err
	}
	r := &resp.Resources[0]
	if !slices.ContainsFunc(r.Configs, func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
		return e.Name == turnKey(node)
	}) {
		return false, survey.CodeError(r.ErrorCode, r.ErrorMessage)
	}
	m, err := survey.DescribeManagement(ctx, c, "")
	return err == nil && checkWhole(m.Nodes) == nil, err
}
