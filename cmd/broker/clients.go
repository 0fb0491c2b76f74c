package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"time"

	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func clientsCommand() command {
	return command{
		name:    "clients",
		usage:   "[CLIENT-ID] [flags]",
		summary: "show the connected clients, their requests and their errors",
		details: `Lists the clients of all nodes, including those that left in the last hour. With
a CLIENT-ID it shows all that is known of the clients with that id. Pass
--bootstrap-server, or on a node its settings. It needs DESCRIBE on the cluster.
The exit code is 1 if a node did not answer.

Examples:
    oncelog clients --bootstrap-server localhost:9092
    oncelog clients --topic orders
    oncelog clients billing-1 --json`,
		setup: setupClients,
	}
}

func setupClients(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var filters []string
	t.define(fs)
	selector := func(name, prefix, usage string) {
		fs.Func(name, usage, func(value string) error {
			filters = append(filters, prefix+value)
			return nil
		})
	}
	selector("topic", report.ByTopic, "only the clients of the topic `NAME`")
	selector("group", report.ByGroup, "only the clients of the group `NAME`")
	selector("transaction", report.ByTransaction, "only the clients with the transactional `ID`")
	withNodes := fs.Bool("nodes", false, "also list the connections between the nodes")
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if names, err := dropVerb(args, func(id string) bool { return id != "list" }); err != nil ||
			len(names)+len(filters) > 1 {
			return p.usageError("expected one client id, topic, group or transactional id")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			args, err := dropVerb(args, func(id string) bool {
				list, _ := survey.ListClients(ctx, admin.Cluster(), report.ByID+id)
				return len(filters) == 0 && len(list.Clients) > 0
			})
			if err != nil {
				return err
			}
			if len(args) > 0 {
				filters = append(filters, report.ByID+args[0])
			}
			list, err := survey.ListClients(ctx, admin.Cluster(), append(filters, "")[0])
			if err != nil {
				return err
			}
			if !*withNodes && len(args) == 0 {
				list.Clients = slices.DeleteFunc(list.Clients,
					func(c survey.Client) bool { return c.IsNode })
			}
			switch {
			case len(args) > 0 && len(list.Clients)+len(list.Silent) == 0:
				return fmt.Errorf("no client has used the id %.100q in the last hour", args[0])
			case *asJSON:
				err = p.printJSON(list)
			case len(args) > 0:
				list.PrintDetails(p.stdout, time.Now())
			default:
				list.Print(p.stdout, time.Now())
			}
			if err == nil && list.Silent != nil {
				err = errUnhealthy
			}
			return err
		}))
	}
}
