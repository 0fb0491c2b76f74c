package activity

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
)

// snapshot returns the connection as a part for report.Merge.
func (c *connection) snapshot(withPartitions bool) report.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := report.Client{
		Principal: clip(c.principal), Listener: c.session.Listener.Name, ID: c.id,
		Library: c.library, Version: c.version, Open: 1, Since: c.since, LastSeen: c.last,
		BytesIn: c.bytesIn, BytesOut: c.bytesOut.Load(), Dialed: c.session.LocalAddr.String(),
		Groups: slices.Clone(c.groups), Transactions: slices.Clone(c.txns),
		Problems: slices.Clone(c.problems), Incomplete: c.incomplete,
	}
	s.Host, _ = network.SplitAddr(c.session.RemoteAddr)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", []string{s.Principal, s.Host, s.Listener, s.ID}))
	s.Key = hex.EncodeToString(sum[:10])
	for _, a := range c.advertised {
		s.Advertised = append(s.Advertised, net.JoinHostPort(a.host, strconv.Itoa(int(a.port))))
	}
	for _, a := range c.apis {
		s.APIs = append(s.APIs, report.APIUse{
			Name: kmsg.NameForKey(a.key), Version: a.version, Count: a.count, Last: a.last,
		})
	}
	for _, t := range c.topics {
		s.Topics = append(s.Topics, t.TopicUse)
		for i, p := range t.partitions {
			if p.fetched && withPartitions {
				s.Partitions = append(s.Partitions, report.PartitionUse{
					Topic: t.Name, Partition: int32(i), Offset: p.offset, MaxBytes: p.maxBytes,
					Served: p.served, Last: c.since.Add(p.last),
				})
			}
		}
	}
	return s
}

// trim truncates each list of a merged client to its limit.
func trim(c *report.Client, topics int) {
	name := func(n report.NameUse) time.Time { return n.Last }
	keepLatest(c, &c.Problems, maxProblems, func(p report.Problem) time.Time { return p.Last })
	keepLatest(c, &c.Groups, maxNames, name)
	keepLatest(c, &c.Transactions, maxNames, name)
	keepLatest(c, &c.Topics, topics, report.TopicUse.Last)
	keepLatest(c, &c.Partitions, maxPartitions,
		func(p report.PartitionUse) time.Time { return p.Last })
}

// keepLatest truncates a list of c to its n most recently used elements, in their order.
func keepLatest[T any](c *report.Client, list *[]T, n int, last func(T) time.Time) {
	all := *list
	if len(all) <= n {
		return
	}
	order := make([]int, len(all))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return last(all[j]).Compare(last(all[i])) })
	slices.Sort(order[:n])
	*list = make([]T, n)
	c.Incomplete = true
	for at, i := range order[:n] {
		(*list)[at] = all[i]
	}
}

// size returns an upper bound of the bytes that c takes, in memory and as JSON. The name of an
// existing topic needs no JSON escapes; in other strings, one byte may expand to six.
func size(c *report.Client) int {
	const escape = 6
	n := 700 + escape*(len(c.Principal)+len(c.Listener)+len(c.ID)+len(c.Library)+len(c.Version))
	n += 150 * len(c.APIs)
	for _, a := range c.Advertised {
		n += 20 + escape*len(a)
	}
	for _, t := range c.Topics {
		n += 320 + len(t.Name)
	}
	for _, p := range c.Partitions {
		n += 180 + len(p.Topic)
	}
	for _, u := range slices.Concat(c.Groups, c.Transactions) {
		n += 60 + escape*len(u.Name)
	}
	for _, p := range c.Problems {
		n += 450 + escape*(len(p.Topic)+len(p.Group)+len(p.TransactionalID)+len(p.Message))
	}
	return n
}
