package explain

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// maxDetails bounds the topics whose clients are asked for one by one.
const maxDetails = 16

// adminClientID is that of this program's commands, which neither produce nor consume.
const adminClientID = "oncelog-admin"

type clientAt struct {
	key  string
	node int32
}

// findClients merges the list of all clients, which has few details, with the full reports of those
// that use the subject or its topics.
func (g gatherer) findClients() {
	filters := []string{"", string(g.subject) + ":" + g.name}
	byLag := slices.Clone(g.partitions)
	slices.SortStableFunc(byLag, func(a, b partitionFacts) int {
		return cmp.Compare(b.End-b.Offset, a.End-a.Offset)
	})
	for _, p := range byLag {
		filter := report.ByTopic + p.Topic
		if len(filters) < 2+maxDetails && !slices.Contains(filters, filter) {
			filters = append(filters, filter)
			g.topic(p.Topic).detailed = true
		}
	}
	parts := map[clientAt]report.Client{}
	for _, filter := range filters {
		reports, silent, err := survey.Reports[report.Clients](
			g.ctx, g.cluster, report.KindClients, filter)
		g.note(fromClients, "DESCRIBE on the cluster", cmp.Or(err, g.silence(silent)))
		if err != nil {
			return
		}
		for node, r := range reports {
			g.now = cmp.Or(r.Now, g.now)
			for _, c := range r.Clients {
				parts[clientAt{c.Key, node}] = c
			}
		}
	}
	byKey := map[string][]report.Client{}
	for at, c := range parts {
		byKey[at.key] = append(byKey[at.key], c)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if c := report.Merge(byKey[key]...); !c.IsNode && c.ID != adminClientID {
			g.clients = append(g.clients, &c)
		}
	}
	slices.SortStableFunc(g.clients, func(a, b *report.Client) int {
		return b.LastSeen.Compare(a.LastSeen)
	})
	members := map[[2]string]bool{}
	for _, m := range g.group.Members {
		members[[2]string{m.ClientID, strings.TrimPrefix(m.Host, "/")}] = true
	}
	for _, c := range g.clients {
		if g.actsFor(c) || members[[2]string{c.ID, c.Host}] {
			g.own = append(g.own, c)
		}
	}
}

// actsFor reports whether c has used the subject, or has tried to.
func (f *facts) actsFor(c *report.Client) bool {
	names := map[Subject][]report.NameUse{Group: c.Groups, Transaction: c.Transactions}[f.subject]
	return slices.ContainsFunc(names, func(n report.NameUse) bool { return f.is(n.Name) }) ||
		f.subject == Topic && topicUse(c, f.name).Name != "" ||
		slices.ContainsFunc(c.Problems, f.names)
}

// is reports whether a name in a client's report, which may be cut, is the subject's.
func (f *facts) is(name string) bool {
	return name == f.name || len(name) >= cutAt && strings.HasPrefix(f.name, name[:cutAt])
}

// names reports whether a problem names the subject.
func (f *facts) names(p report.Problem) bool {
	return f.subject == Group && f.is(p.Group) || f.subject == Topic && p.Topic == f.name ||
		f.subject == Transaction && f.is(p.TransactionalID)
}

// findQuotas reads the quotas if a client has been throttled.
func (g gatherer) findQuotas() {
	throttled := func(p report.Problem) bool { return p.Kind == report.Throttled }
	if !slices.ContainsFunc(g.own, func(c *report.Client) bool {
		return slices.ContainsFunc(c.Problems, throttled)
	}) {
		return
	}
	var err error
	g.quotas, err = survey.ListQuotas(g.ctx, g.cluster)
	g.note(fromQuotas, "DESCRIBE_CONFIGS on the cluster", err)
}

// cutAt is the minimum length of a name that a report has truncated.
const cutAt = 250
