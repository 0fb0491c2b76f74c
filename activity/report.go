package activity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

const (
	// maxReportBytes bounds a report, as estimated by size, so that it is quick to transfer.
	maxReportBytes = 8 << 20
	// listedTopics is the number of topics per client in an unfiltered report.
	listedTopics = 8
)

// Visible reports whether the reader of a report is authorized to see a resource.
type Visible func(of kmsg.ACLResourceType, name string) bool

// Report returns the clients that match a filter of report.KindClients.
func (t *Tracker) Report(filter string, visible Visible) (report.Clients, error) {
	matches, err := parseFilter(filter)
	if err != nil {
		return report.Clients{}, err
	}
	now := time.Now()
	topics := maxTopics
	if filter == "" {
		topics = listedTopics
	}
	var clients []report.Client
	for _, parts := range t.parts(now, filter != "") {
		c := report.Merge(parts...)
		c.Problems = slices.DeleteFunc(c.Problems,
			func(p report.Problem) bool { return now.Sub(p.Last) > retention })
		if !c.OnlyAsked() {
			sought := func(n report.NameUse) bool { return n.Sought }
			c.Groups = slices.DeleteFunc(c.Groups, sought)
			c.Transactions = slices.DeleteFunc(c.Transactions, sought)
		}
		hide(&c, visible)
		if matches(&c) {
			trim(&c, topics)
			clients = append(clients, c)
		}
	}
	slices.SortFunc(clients, func(a, b report.Client) int {
		return cmp.Or(b.LastSeen.Compare(a.LastSeen), cmp.Compare(a.Key, b.Key))
	})
	n := 0
	bytes := 0
	for ; n < len(clients); n++ {
		bytes += size(&clients[n])
		if bytes > maxReportBytes {
			break
		}
	}
	return report.Clients{Now: now, Clients: clients[:n], Omitted: len(clients) - n}, nil
}

func parseFilter(filter string) (func(*report.Client) bool, error) {
	if filter == "" {
		return func(*report.Client) bool { return true }, nil
	}
	prefix, name, _ := strings.Cut(filter, ":")
	name = clip(name)
	named := func(n report.NameUse) bool { return n.Name == name }
	troubled := func(c *report.Client, field func(report.Problem) string) bool {
		return name != "" &&
			slices.ContainsFunc(c.Problems, func(p report.Problem) bool { return field(p) == name })
	}
	switch prefix + ":" {
	case report.ByKey:
		return func(c *report.Client) bool { return c.Key == name }, nil
	case report.ByID:
		return func(c *report.Client) bool { return c.ID == name }, nil
	case report.ByTopic:
		return func(c *report.Client) bool {
			return slices.ContainsFunc(c.Topics,
				func(t report.TopicUse) bool { return t.Name == name }) ||
				troubled(c, func(p report.Problem) string { return p.Topic })
		}, nil
	case report.ByGroup:
		return func(c *report.Client) bool {
			return slices.ContainsFunc(c.Groups, named) ||
				troubled(c, func(p report.Problem) string { return p.Group })
		}, nil
	case report.ByTransaction:
		return func(c *report.Client) bool {
			return slices.ContainsFunc(c.Transactions, named) ||
				troubled(c, func(p report.Problem) string { return p.TransactionalID })
		}, nil
	}
	return nil, fmt.Errorf("clients cannot be selected by %.40q: %w", prefix, kerr.InvalidRequest)
}

// hide removes all references to invisible resources from a merged client.
func hide(c *report.Client, visible Visible) {
	const (
		topic = kmsg.ACLResourceTypeTopic
		group = kmsg.ACLResourceTypeGroup
		txn   = kmsg.ACLResourceTypeTransactionalId
	)
	hidden := func(of kmsg.ACLResourceType, name string) bool {
		return name != "" && !visible(of, name)
	}
	c.Topics = slices.DeleteFunc(c.Topics,
		func(t report.TopicUse) bool { return hidden(topic, t.Name) })
	c.Partitions = slices.DeleteFunc(c.Partitions,
		func(p report.PartitionUse) bool { return hidden(topic, p.Topic) })
	c.Groups = slices.DeleteFunc(c.Groups,
		func(n report.NameUse) bool { return hidden(group, n.Name) })
	c.Transactions = slices.DeleteFunc(c.Transactions,
		func(n report.NameUse) bool { return hidden(txn, n.Name) })
	c.Problems = slices.DeleteFunc(c.Problems, func(p report.Problem) bool {
		return hidden(topic, p.Topic) || hidden(group, p.Group) || hidden(txn, p.TransactionalID)
	})
}
