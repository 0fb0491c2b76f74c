package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// A gatherer fills in facts.
type gatherer struct {
	*facts
	ctx     context.Context
	cluster survey.Cluster
}

func gather(
	ctx context.Context, c survey.Cluster, subject Subject, name string, o Options,
) (*facts, error) {
	if name == "" || len(name) > 1<<15-1 {
		return nil, fmt.Errorf("the name of a %s has 1 to 32767 bytes: %w",
			subject, kerr.InvalidRequest)
	}
	f := &facts{
		Options: o, subject: subject, name: name, missing: map[source]string{}, now: time.Now(),
	}
	g := gatherer{f, ctx, c}
	if err := g.findNodes(); err != nil || len(f.unreachable) > 0 {
		return f, err
	}
	var err error
	switch subject {
	case Group:
		err = g.findGroup()
	case Topic:
		err = g.findTopics([]string{name}, nil)
		f.exists = len(f.topics) > 0 && !f.topics[0].missing
		f.others = f.topicNames
		if err == nil && len(f.topics) == 0 {
			err = kerr.TopicAuthorizationFailed
		}
	case Transaction:
		err = g.findTransaction()
	default:
		err = fmt.Errorf("cannot explain a %q: %w", subject, kerr.InvalidRequest)
	}
	if isDenial(err) {
		return nil, fmt.Errorf("this user may not describe the %s %s: %w", subject, quoted(name),
			err)
	}
	if err != nil {
		return nil, err
	}
	if !f.exists {
		f.suggestion = nearest(name, f.others)
	}
	g.findReassignments()
	g.findAwaited()
	g.findBucket()
	g.findOffsets()
	g.findSettings()
	g.findOpenTransactions()
	g.findQueues()
	g.findClients()
	g.probeTiers()
	g.findQuotas()
	var silent []survey.Silence
	f.disks, silent, err = survey.Reports[report.DiskUsage](ctx, c, report.KindDisk, "")
	g.note(fromDisks, "DESCRIBE on the cluster", cmp.Or(err, g.silence(silent)))
	return f, ctx.Err()
}

func isDenial(err error) bool {
	return errors.Is(err, kerr.ClusterAuthorizationFailed) ||
		errors.Is(err, kerr.TopicAuthorizationFailed) ||
		errors.Is(err, kerr.GroupAuthorizationFailed) ||
		errors.Is(err, kerr.TransactionalIDAuthorizationFailed)
}

// note records that a source is missing if err is not nil. right is what the source needs.
func (g gatherer) note(s source, right string, err error) {
	switch {
	case err == nil || !g.has(s):
	case isDenial(err):
		g.missing[s] = "this user lacks " + right
	default:
		g.missing[s] = err.Error()
	}
}

// silence returns the error of the first unfenced node that did not respond.
func (g gatherer) silence(silent []survey.Silence) error {
	for _, s := range silent {
		if slices.ContainsFunc(g.nodes, func(n survey.Node) bool {
			return n.ID == s.Node && !n.Fenced
		}) {
			return fmt.Errorf("node %d: %w", s.Node, s.Err)
		}
	}
	return nil
}

func address(n survey.Node) string { return net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port))) }

// findNodes sets unreachable if the first node has answered, and none does where it is advertised.
func (g gatherer) findNodes() (err error) {
	g.nodes, err = survey.Nodes(g.ctx, g.cluster)
	if err != nil {
		return err
	}
	up := map[int32]survey.Node{}
	for _, n := range g.nodes {
		if !n.Fenced {
			up[n.ID] = n
			g.Server = cmp.Or(g.Server, address(n))
		}
	}
	answers, silent := survey.Each(g.ctx, up,
		func(ctx context.Context, node int32, _ survey.Node) (kmsg.Response, error) {
			return g.cluster.Request(ctx, node, kmsg.NewPtrDescribeClusterRequest())
		})
	if len(answers) == 0 {
		g.unreachable = silent
	}
	return g.ctx.Err()
}

func (g gatherer) findGroup() error {
	group, err := survey.DescribeGroup(g.ctx, g.cluster, g.name, nil)
	if errors.Is(err, kerr.GroupIDNotFound) {
		all, _, _ := survey.ListGroups(g.ctx, g.cluster) // only for a suggestion
		for _, other := range all {
			g.others = append(g.others, other.ID)
		}
	} else if err != nil {
		return err
	}
	g.exists = err == nil
	if g.exists {
		group = survey.AssessGroup(g.ctx, g.cluster, group, nil)
	}
	g.group = group
	node, err := survey.CoordinatorOf(g.ctx, g.cluster, survey.GroupCoordinator, g.name)
	if err == nil {
		g.history, err = survey.Report[report.Group](g.ctx, g.cluster, node, report.KindGroup,
			g.name)
	}
	g.note(fromCoordinator, "DESCRIBE on the cluster", err)
	g.history.Now = cmp.Or(g.history.Now, g.now)

	read := map[string]bool{}
	known := map[survey.TopicPartition]survey.GroupPartition{}
	add := func(topics ...string) {
		for _, topic := range topics {
			read[topic] = true
		}
	}
	for _, m := range g.history.Members {
		add(m.Topics...)
	}
	for _, m := range group.Members {
		add(m.Topics...)
	}
	all := len(read) == 0 // without a subscription, the offsets tell what the group reads
	for _, p := range group.Partitions {
		known[p.TopicPartition] = p
		if all || len(p.Members) > 0 {
			add(p.Topic)
		}
	}
	err = g.findTopics(slices.Sorted(maps.Keys(read)), known)
	moved := map[survey.TopicPartition]time.Time{}
	for _, o := range g.history.Offsets {
		moved[survey.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o.Moved
	}
	for i := range g.partitions {
		g.partitions[i].moved = moved[g.partitions[i].TopicPartition]
	}
	return err
}

func (g gatherer) findTransaction() error {
	txn, err := survey.DescribeTransaction(g.ctx, g.cluster, g.name)
	if errors.Is(err, kerr.TransactionalIDNotFound) {
		lists, _, _ := survey.EachNode(g.ctx, g.cluster, // only for a suggestion
			func(ctx context.Context, node int32) (*kmsg.ListTransactionsResponse, error) {
				return new(kmsg.ListTransactionsRequest).RequestWith(ctx,
					survey.At(g.cluster, node))
			})
		for _, list := range lists {
			for _, row := range list.TransactionStates {
				g.others = append(g.others, row.TransactionalID)
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	g.txn = txn
	g.exists = true
	g.timeout, err = survey.Report[report.Timeout](
		g.ctx, g.cluster, txn.Coordinator, report.KindTimeout, g.name)
	g.note(fromCoordinator, "DESCRIBE on the cluster", err)
	var topics []string
	for _, p := range txn.Partitions {
		topics = append(topics, p.Topic)
	}
	err = g.findTopics(slices.Compact(topics), nil)
	g.partitions = slices.DeleteFunc(g.partitions, func(p partitionFacts) bool {
		_, ok := slices.BinarySearchFunc(txn.Partitions, p.TopicPartition,
			survey.TopicPartition.Compare)
		return !ok
	})
	return err
}

// findTopics sets the topics that the caller may describe, and their partitions.
func (g gatherer) findTopics(
	names []string, known map[survey.TopicPartition]survey.GroupPartition,
) error {
	if len(names) == 0 {
		return nil
	}
	meta, err := survey.Metadata(g.ctx, g.cluster, names)
	if err != nil {
		return err
	}
	for _, t := range meta.Topics {
		err := survey.CodeError(t.ErrorCode, nil)
		if isDenial(err) {
			g.note(fromTopics, "DESCRIBE on a topic", err)
			continue
		}
		missing := errors.Is(err, kerr.UnknownTopicOrPartition) ||
			errors.Is(err, kerr.InvalidTopicException)
		g.topics = append(g.topics, topicFacts{name: *t.Topic, id: t.TopicID, missing: missing})
		for _, row := range t.Partitions {
			tp := survey.TopicPartition{Topic: *t.Topic, Partition: row.Partition}
			p, ok := known[tp]
			if !ok {
				p = survey.GroupPartition{TopicPartition: tp, Offset: -1, End: -1}
			}
			g.partitions = append(g.partitions, partitionFacts{
				GroupPartition: p, leader: row.Leader, replicas: row.Replicas, isr: row.ISR,
			})
		}
	}
	slices.SortFunc(g.topics, func(a, b topicFacts) int { return strings.Compare(a.name, b.name) })
	slices.SortFunc(g.partitions,
		func(a, b partitionFacts) int { return a.Compare(b.TopicPartition) })
	if slices.ContainsFunc(g.topics, func(t topicFacts) bool { return t.missing }) {
		g.findTopicNames()
	}
	return nil
}

// findTopicNames is only for suggestions, so it ignores errors.
func (g gatherer) findTopicNames() {
	if g.topicNames != nil {
		return
	}
	if meta, err := survey.Metadata(g.ctx, g.cluster, nil); err == nil {
		for _, t := range meta.Topics {
			g.topicNames = append(g.topicNames, *t.Topic)
		}
	}
}
