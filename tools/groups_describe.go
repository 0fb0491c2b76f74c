package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describedGroup is a consumer group of either protocol. A classic one has no epochs.
type describedGroup struct {
	state, assignor    string
	epoch, targetEpoch any
	members            []describedMember
}

type describedMember struct {
	id, host, clientID string
	instanceID         *string
	epoch              any
	assigned, target   []partition
	upgraded           any // whether it uses the protocol of KIP-848
}

// describe returns a consumer group (KIP-848), or else a classic group of consumers.
func (g *group) describe(ctx context.Context) (*describedGroup, error) {
	var d kmsg.ConsumerGroupDescribeResponseGroup
	err := g.do(ctx, func(to endpoint) error {
		req := kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.id}}
		resp, err := req.RequestWith(ctx, to)
		if err != nil || len(resp.Groups) == 0 {
			return cmp.Or(err, errIncomplete)
		}
		d = resp.Groups[0]
		return codeError(d.ErrorCode, d.ErrorMessage)
	})
	if isAny(err, kerr.GroupIDNotFound, kerr.UnsupportedVersion) {
		classic, classicErr := g.describeClassic(ctx)
		if errors.Is(classicErr, kerr.GroupIDNotFound) && errors.Is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		return classic, classicErr
	}
	described := &describedGroup{d.State, d.AssignorName, d.Epoch, d.AssignmentEpoch, nil}
	flatten := func(a kmsg.Assignment) (partitions []partition) {
		for _, t := range a.TopicPartitions {
			partitions = append(partitions, partitionsIn(t.Topic, t.Partitions)...)
		}
		return partitions
	}
	for _, m := range d.Members {
		described.members = append(described.members, describedMember{
			m.MemberID, m.ClientHost, m.ClientID, m.InstanceID, m.MemberEpoch,
			flatten(m.Assignment), flatten(m.TargetAssignment),
			orDash(m.MemberType == 1, m.MemberType >= 0),
		})
	}
	return described, err
}

func (g *group) describeClassic(ctx context.Context) (*describedGroup, error) {
	var d kmsg.DescribeGroupsResponseGroup
	err := g.do(ctx, func(to endpoint) error {
		resp, err := (&kmsg.DescribeGroupsRequest{Groups: []string{g.id}}).RequestWith(ctx, to)
		if err != nil || len(resp.Groups) == 0 {
			return cmp.Or(err, errIncomplete)
		}
		d = resp.Groups[0]
		return codeError(d.ErrorCode, d.ErrorMessage)
	})
	if err != nil {
		return nil, err
	} else if !isConsumer(d.ProtocolType) {
		return nil, failf("GroupId %s is not a consumer group (%s).", g.id, d.ProtocolType)
	}
	described := &describedGroup{d.State, d.Protocol, "-", "-", nil}
	for _, m := range d.Members {
		assigned, err := parseAssignment(m.MemberAssignment)
		if err != nil {
			return nil, err
		}
		described.members = append(described.members, describedMember{
			m.MemberID, m.ClientHost, m.ClientID, m.InstanceID, "-", assigned, nil, "-",
		})
	}
	return described, nil
}

func formatAssignment(partitions []partition) string {
	topics := byTopic(slices.SortedFunc(slices.Values(partitions), partition.compare))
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

func describeGroup(ctx context.Context, c *command, g *group) error {
	d, err := g.describe(ctx)
	switch {
	case err != nil:
		return err
	case d.state == "Empty":
		c.notef("\nConsumer group '%s' has no active members.", g.id)
	case d.state != "Stable":
		c.notef("\nWarning: Consumer group '%s' is rebalancing.", g.id)
	}
	switch verbose := c.has("verbose"); {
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
			{g.id, fmt.Sprintf("%s  (%d)", g.address, g.node), cmp.Or(d.assignor, "-"), d.state,
				d.epoch, d.targetEpoch, len(d.members)},
		})
	case c.has("members"):
		printMembers(c, g.id, d)
	default:
		return printLag(ctx, c, g, d.members)
	}
	return nil
}

func printMembers(c *command, id string, d *describedGroup) {
	var rows [][]any
	static, verbose, upgraded := false, c.has("verbose"), map[any]bool{}
	for _, m := range d.members {
		instance := ""
		if m.instanceID != nil {
			instance, static = *m.instanceID, true
		}
		upgraded[m.upgraded] = true
		rows = append(rows, []any{
			id, m.id, instance, m.host, m.clientID, len(m.assigned),
			m.epoch, cmp.Or(formatAssignment(m.assigned), "-"),
			d.targetEpoch, cmp.Or(formatAssignment(m.target), "-"), m.upgraded,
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
		{"UPGRADED", widthIf(verbose && upgraded[true] && upgraded[false], 0)},
		{"", widthIf(!verbose, 0)},
	}, rows)
}

// printLag prints every partition that is assigned or has a committed offset.
func printLag(ctx context.Context, c *command, g *group, members []describedMember) error {
	committed, err := g.committed(ctx, kmsg.OffsetFetchRequest{})
	if err != nil {
		return err
	}
	owners := map[partition][]any{}
	for p := range committed {
		owners[p] = []any{"-", "-", "-"}
	}
	for _, m := range members {
		for _, p := range m.assigned {
			owners[p] = []any{m.id, m.host, m.clientID}
		}
	}
	partitions := sortedPartitions(owners)
	ends, err := c.listOffsets(ctx, partitions, latest, readUncommitted)
	if err != nil || len(partitions) == 0 {
		return err
	}
	var rows [][]any
	for _, p := range partitions {
		at, hasOffset := committed[p]
		end, hasEnd := ends[p]
		row := []any{
			g.id, p.topic, p.index, orDash(at.epoch, hasOffset && at.epoch >= 0),
			orDash(at.offset, hasOffset), orDash(end, hasEnd),
			orDash(end-at.offset, hasOffset && hasEnd),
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
