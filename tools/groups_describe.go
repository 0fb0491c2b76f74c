package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

// describeConsumers returns a consumer group (KIP-848), or else a classic group of consumers.
func describeConsumers(ctx context.Context, g *kclient.Group) (survey.Group, error) {
	d, err := g.Describe(ctx, survey.ConsumerGroup)
	if !kclient.IsAny(err, kerr.GroupIDNotFound, kerr.UnsupportedVersion) {
		return d, err
	}
	switch d, classicErr := g.Describe(ctx, survey.ClassicGroup); {
	case errors.Is(classicErr, kerr.GroupIDNotFound) && errors.Is(err, kerr.GroupIDNotFound):
		return d, err
	case classicErr == nil && !isConsumer(d):
		return d, failf("GroupId %s is not a consumer group (%s).", g.ID, d.ProtocolType)
	default:
		return d, classicErr
	}
}

// javaHost returns a member's host as Java prints an address.
func javaHost(m survey.Member) string { return "/" + m.Host }

// formatAssignment formats sorted partitions.
func formatAssignment(partitions []partition) string {
	topics := kclient.ByTopic(partitions)
	return strings.Join(mapSlice(sortedKeys(topics), func(t string) string {
		return t + ":" + joinIDs(topics[t])
	}), ";")
}

func orDash(value any, known bool) any {
	if known {
		return value
	}
	return "-"
}

func describeGroup(ctx context.Context, c *command, g *kclient.Group) error {
	d, err := describeConsumers(ctx, g)
	switch {
	case err != nil:
		return err
	case d.State == "Empty":
		c.notef("\nConsumer group '%s' has no active members.", g.ID)
	case d.State != "Stable":
		c.notef("\nWarning: Consumer group '%s' is rebalancing.", g.ID)
	}
	verbose := c.has("verbose")
	switch {
	case c.has("state"):
		c.printf("\n")
		c.printTable(" ", []column{
			{"GROUP", 15},
			{"COORDINATOR (ID)", 25},
			{"ASSIGNMENT-STRATEGY", 20},
			{"STATE", 20},
			{"GROUP-EPOCH", widthIf(verbose, 15)},
			{"TARGET-ASSIGNMENT-EPOCH", widthIf(verbose, 25)},
			{"#MEMBERS", 0},
		}, [][]any{
			{g.ID, fmt.Sprintf("%s  (%d)", g.Address, g.Node), cmp.Or(d.Assignor, "-"), d.State,
				epochOf(d, d.Epoch), epochOf(d, d.TargetEpoch), len(d.Members)},
		})
	case c.has("members"):
		printMembers(c, d)
	default:
		return printLag(ctx, c, g, d.Members)
	}
	return nil
}

// epochOf returns an epoch, or a dash in a classic group, which has none.
func epochOf(d survey.Group, epoch int32) any {
	return orDash(epoch, d.Type != survey.ClassicGroup)
}

func printMembers(c *command, d survey.Group) {
	var rows [][]any
	static := false
	verbose := c.has("verbose")
	protocols := map[survey.GroupType]bool{}
	for _, m := range d.Members {
		static = static || m.InstanceID != ""
		protocols[m.Protocol] = true
		if d.Type == survey.ClassicGroup {
			m.Target = nil
		}
		rows = append(rows, []any{
			d.ID, m.ID, m.InstanceID, javaHost(m), m.ClientID, len(m.Assigned),
			epochOf(d, m.Epoch), cmp.Or(formatAssignment(m.Assigned), "-"),
			epochOf(d, d.TargetEpoch), cmp.Or(formatAssignment(m.Target), "-"),
			m.Protocol == survey.ConsumerGroup,
		})
	}
	c.printf("\n")
	c.printTable(" ", []column{
		{"GROUP", 15},
		{"CONSUMER-ID", 15},
		{"GROUP-INSTANCE-ID", widthIf(static, 17)},
		{"HOST", 15},
		{"CLIENT-ID", 15},
		{"#PARTITIONS", 15},
		{"CURRENT-EPOCH", widthIf(verbose, 15)},
		{"CURRENT-ASSIGNMENT", widthIf(verbose, 20)},
		{"TARGET-EPOCH", widthIf(verbose, 15)},
		{"TARGET-ASSIGNMENT", widthIf(verbose, 20)},
		{"UPGRADED", widthIf(verbose && len(protocols) > 1, 0)},
		{"", widthIf(!verbose, 0)},
	}, rows)
}

// printLag prints every partition that is assigned or has a committed offset.
func printLag(ctx context.Context, c *command, g *kclient.Group, members []survey.Member) error {
	committed, err := g.Offsets(ctx, survey.ConsumerGroup)
	if err != nil {
		return err
	}
	owners := map[partition][]any{}
	for p := range committed {
		owners[p] = []any{"-", "-", "-"}
	}
	for _, m := range members {
		for _, p := range m.Assigned {
			owners[p] = []any{m.ID, javaHost(m), m.ClientID}
		}
	}
	partitions := kclient.SortedPartitions(owners)
	ends, err := c.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadUncommitted)
	if err != nil || len(partitions) == 0 {
		return err
	}
	var rows [][]any
	for _, p := range partitions {
		at, hasOffset := committed[p]
		end, hasEnd := ends[p]
		row := []any{
			g.ID, p.Topic, p.Partition, orDash(at.LeaderEpoch, hasOffset && at.LeaderEpoch >= 0),
			orDash(at.Offset, hasOffset), orDash(end, hasEnd),
			orDash(end-at.Offset, hasOffset && hasEnd),
		}
		rows = append(rows, append(row, owners[p]...))
	}
	c.printf("\n")
	c.printTable(" ", []column{
		{"GROUP", 15},
		{"TOPIC", 15},
		{"PARTITION", 10},
		{"LEADER-EPOCH", widthIf(c.has("verbose"), 15)},
		{"CURRENT-OFFSET", 15},
		{"LOG-END-OFFSET", 15},
		{"LAG", 15},
		{"CONSUMER-ID", 15},
		{"HOST", 15},
		{"CLIENT-ID", 0},
	}, rows)
	return nil
}
