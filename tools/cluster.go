package tools

import (
	"cmp"
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const clusterHelp = `Usage: kafka-cluster COMMAND --bootstrap-server HOST:PORT

Commands:
  cluster-id                     print the id of the cluster
  list-endpoints                 print the brokers
  unregister                     remove the registration of a broker
  unregister-controller          remove the registration of a controller

Options:
  -b, --bootstrap-server LIST    the brokers to connect to, comma-separated
  --profile NAME                 a connection that "oncelog profile" remembers
  -c, --config, --command-config FILE
                                 client properties
  --include-fenced-brokers       with list-endpoints: also fenced brokers
  -i, --id N                     the node to unregister
  -h, --help                     print this help
`

func runCluster(ctx context.Context, c *command) error {
	action := strings.Join(c.args, "")
	allowed := ""
	switch action {
	case "cluster-id":
	case "list-endpoints":
		allowed = "include-fenced-brokers"
	case "unregister":
		return unregisterBroker(ctx, c)
	case "unregister-controller":
		return unregisterController(ctx, c)
	default:
		return usagef("invalid choice: '%s' (choose from 'cluster-id', 'list-endpoints', "+
			"'unregister', 'unregister-controller')", action)
	}
	if err := cmp.Or(c.allowOnly(action, allowed), c.connect(kclient.QueryTimeout)); err != nil {
		return err
	}
	req := kmsg.NewDescribeClusterRequest()
	req.IncludeFencedBrokers = c.has("include-fenced-brokers")
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if err := kclient.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	if action == "cluster-id" {
		c.printf("Cluster ID: %s\n", resp.ClusterID)
		return nil
	}
	var rows [][]any
	for _, b := range resp.Brokers {
		state := "unfenced"
		if b.IsFenced {
			state = "fenced"
		}
		rows = append(rows, []any{b.NodeID, b.Host, b.Port, orNull(b.Rack), state, "broker"})
	}
	c.printTable(" ", []column{
		{"ID", 10},
		{"HOST", 1},
		{"PORT", 10},
		{"RACK", 10},
		{"STATE", 10},
		{"ENDPOINT_TYPE", 15},
	}, rows)
	return nil
}

func unregisterController(ctx context.Context, c *command) error {
	err := cmp.Or(c.require("id"), c.allowOnly("unregister-controller", "id"),
		c.connect(kclient.ChangeTimeout))
	if err != nil {
		return err
	}
	id := int32(c.number("id", 0))
	err = requestUnregistration(ctx, c.Client, id)
	if err == nil {
		c.printf("Controller %d is no longer registered.\n", id)
	}
	return err
}

func unregisterBroker(ctx context.Context, c *command) error {
	err := cmp.Or(c.require("id"), c.allowOnly("unregister", "id"),
		c.connect(kclient.ChangeTimeout))
	if err != nil {
		return err
	}
	req := kmsg.UnregisterBrokerRequest{BrokerID: int32(c.number("id", 0))}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if resp.ErrorCode == 0 {
		c.printf("Broker %d is no longer registered.\n", req.BrokerID)
	}
	return kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}
