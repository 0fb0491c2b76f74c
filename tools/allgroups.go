package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const allGroupsHelp = `Usage: kafka-groups --bootstrap-server HOST:PORT --list [OPTION]...

Lists the groups of all types.

Options:
  --list                         print the groups
  --group-type TYPE              only classic, consumer, share or streams groups
  --protocol PROTOCOL            only groups with this protocol type
  --consumer                     only consumer groups, classic ones included
  --share                        only share groups
  --streams                      only streams groups
` + commonHelp

func runAllGroups(ctx context.Context, c *command) error {
	kind := strings.ToLower(c.value("group-type"))
	switch {
	case !c.has("list"):
		return usagef("Command must include exactly one action: --list.")
	case c.has("group-type") &&
		!slices.Contains([]string{"classic", "consumer", "share", "streams"}, kind):
		return usagef("--group-type must be a valid group type.")
	}
	err := cmp.Or(c.exclusive("consumer share streams group-type"),
		c.exclusive("consumer share streams protocol"), c.connect(kclient.QueryTimeout))
	if err != nil {
		return err
	}
	kind = cmp.Or(kind, strings.Join(c.among("share streams"), ""))
	groups, err := c.ListGroups(ctx, strings.Fields(kind), nil)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, g := range groups {
		if c.has("consumer") && !isConsumer(g) ||
			c.has("protocol") && protocolOf(g) != c.value("protocol") {
			continue
		}
		rows = append(rows, []any{g.ID, typeName(g), fmt.Sprintf("%-20s ", protocolOf(g))})
	}
	c.printTable(" ", []column{{"GROUP", 20}, {"TYPE", 20}, {"PROTOCOL            ", 0}}, rows)
	return nil
}

func typeName(g survey.Group) string {
	kind := string(g.Type)
	return strings.ToUpper(kind[:1]) + kind[1:]
}

// listOfType prints the share or streams groups.
func listOfType(ctx context.Context, c *command, kind string, validStates ...string) error {
	states, err := listFilter(c, "state", validStates...)
	if err != nil {
		return err
	}
	groups, err := c.ListGroups(ctx, []string{kind}, states)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, g := range groups {
		rows = append(rows, []any{g.ID, g.State})
		if !c.has("state") {
			c.printf("%s\n", g.ID)
		}
	}
	if c.has("state") {
		c.printTable(" ", []column{{"GROUP", 15}, {"STATE", 0}}, rows)
	}
	return nil
}

// deleteOfType deletes share or streams groups with remove, and refuses those of another type.
func deleteOfType(
	ctx context.Context, c *command, kind string,
	remove func(context.Context, *kclient.Group) error,
) error {
	ids, err := selectGroups(ctx, c, kind)
	if err != nil {
		return err
	}
	groups, err := c.ListGroups(ctx, []string{kind}, nil)
	if err != nil {
		return err
	}
	return deleteEach(ctx, c, kind, ids, remove, func(id string) error {
		i := slices.IndexFunc(groups, func(g survey.Group) bool {
			return g.ID == id
		})
		switch {
		case i < 0 && kind == "share":
			return kclient.Coded("Group '"+id+"' is not a share group.", kerr.GroupIDNotFound)
		case i < 0:
			return failf("java.lang.IllegalArgumentException: "+
				"Group '%s' does not exist or is not a streams group.", id)
		case groups[i].State != "Empty":
			return kclient.Coded(typeName(groups[i])+" group '"+id+"' is not EMPTY.",
				kerr.NonEmptyGroup)
		}
		return nil
	})
}

// A groupAction is one action of the tool for a type of group.
type groupAction struct {
	run     func(context.Context, *command) error
	allowed string // the names of its options
}

const describeOptions = "group all-groups offsets members state verbose"

// runOfType connects and runs the action that the command line selects.
func runOfType(ctx context.Context, c *command, kind string, actions map[string]groupAction) error {
	given := c.among(strings.Join(sortedKeys(actions), " "))
	if len(given) != 1 {
		return usagef("Command must include exactly one action: --list, --describe, --delete, " +
			"--reset-offsets, --delete-offsets")
	}
	action := given[0]
	wait := kclient.ChangeTimeout
	if action == "list" || action == "describe" {
		wait = kclient.QueryTimeout
	}
	if action != "list" && len(c.among("group all-groups")) != 1 {
		return usagef("Option [%s] takes one of these options: [all-groups], [group]",
			action)
	}
	p := c.properties("command-config", "")
	c.override(p, "default.api.timeout.ms", "timeout")
	err := cmp.Or(c.allowOnly(action, actions[action].allowed+" timeout"),
		c.connectWith(p, "adminclient-1", wait))
	if err != nil {
		return err
	}
	err = actions[action].run(ctx, c)
	if err == nil || kclient.IsUsage(err) || ctx.Err() != nil {
		return err
	}
	cause := withException(err)
	if kind != "share" && action == "reset-offsets" {
		cause = err.Error()
	}
	c.printf("\nError: Executing %s group command failed due to %s\n", kind, cause)
	if kind == "streams" || !kclient.IsBrokerError(err) {
		return err
	}
	// Kafka exits with 0 here, and scripts under "set -e" depend on it.
	c.notef("%s", withException(err))
	return nil
}

// describeEach returns an action that calls describe for each selected group of a type.
func describeEach(
	kind string, describe func(context.Context, *command, *kclient.Group) error,
) func(context.Context, *command) error {
	return func(ctx context.Context, c *command) error {
		if c.value("state") != "" {
			return usagef("Option [describe] does not take a value for [state]")
		}
		if err := c.exclusive("members offsets state"); err != nil {
			return err
		}
		ids, err := selectGroups(ctx, c, kind)
		for i := 0; i < len(ids) && err == nil; i++ {
			err = describe(ctx, c, c.Group(ids[i]))
		}
		return err
	}
}
