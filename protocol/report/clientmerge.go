package report

import (
	"cmp"
	"slices"
	"time"
)

// Merge combines partial records of one client, such as one per connection or per node. All lists
// of the result are sorted. The parts are not modified.
func Merge(parts ...Client) Client {
	parts = slices.Clone(parts)
	slices.SortStableFunc(parts, func(a, b Client) int { return b.LastSeen.Compare(a.LastSeen) })
	first := parts[0]
	c := Client{
		Key: first.Key, Principal: first.Principal, Host: first.Host, Listener: first.Listener,
		ID: first.ID, IsNode: first.IsNode, Since: first.Since, LastSeen: first.LastSeen,
		Dialed: first.Dialed,
	}
	for i := range parts {
		c.add(&parts[i])
	}
	c.APIs = fold(c.APIs, func(a, b APIUse) int { return cmp.Compare(a.Name, b.Name) }, sumAPI)
	c.Topics = fold(c.Topics, func(a, b TopicUse) int { return cmp.Compare(a.Name, b.Name) },
		sumTopic)
	c.Partitions = fold(c.Partitions, func(a, b PartitionUse) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	}, sumPartition)
	c.Groups = foldNames(c.Groups)
	c.Transactions = foldNames(c.Transactions)
	c.Problems = fold(c.Problems, compareCauses, sumProblem)
	slices.SortStableFunc(c.Problems, func(a, b Problem) int { return b.Last.Compare(a.Last) })
	return c
}

// add merges a part into the client. Parts must be added from the most to the least recently seen.
func (c *Client) add(p *Client) {
	if c.Library == "" {
		c.Library = p.Library
		c.Version = p.Version
	}
	if c.Advertised == nil && p.Advertised != nil {
		c.Advertised = p.Advertised
		c.Dialed = p.Dialed
	}
	c.Since = earlier(c.Since, p.Since)
	c.Incomplete = c.Incomplete || p.Incomplete
	c.Open += p.Open
	c.Closed += p.Closed
	c.BytesIn += p.BytesIn
	c.BytesOut += p.BytesOut
	c.MetadataOnly += p.MetadataOnly
	c.APIs = append(c.APIs, p.APIs...)
	c.Topics = append(c.Topics, p.Topics...)
	c.Partitions = append(c.Partitions, p.Partitions...)
	c.Groups = append(c.Groups, p.Groups...)
	c.Transactions = append(c.Transactions, p.Transactions...)
	c.Problems = append(c.Problems, p.Problems...)
}

// fold sorts list in place, and replaces equal elements with their sum.
func fold[T any](list []T, compare func(a, b T) int, sum func(a, b T) T) []T {
	slices.SortFunc(list, compare)
	kept := list[:0]
	for _, e := range list {
		if last := len(kept) - 1; last >= 0 && compare(kept[last], e) == 0 {
			kept[last] = sum(kept[last], e)
		} else {
			kept = append(kept, e)
		}
	}
	return kept
}

func foldNames(list []NameUse) []NameUse {
	return fold(list, func(a, b NameUse) int { return cmp.Compare(a.Name, b.Name) },
		func(a, b NameUse) NameUse {
			return NameUse{a.Name, later(a.Last, b.Last), a.Sought && b.Sought}
		})
}

func sumAPI(a, b APIUse) APIUse {
	if b.Last.After(a.Last) {
		a, b = b, a
	}
	a.Count += b.Count
	return a
}

func sumTopic(a, b TopicUse) TopicUse {
	if b.LastFetch.After(a.LastFetch) {
		a.LastFetch = b.LastFetch
		a.ReadCommitted = b.ReadCommitted
		a.Shared = b.Shared
	}
	if b.LastLookup.After(a.LastLookup) {
		a.LastLookup = b.LastLookup
		a.Lookup = b.Lookup
	}
	a.LastProduce = later(a.LastProduce, b.LastProduce)
	a.ProducedBytes += b.ProducedBytes
	a.FetchedBytes += b.FetchedBytes
	return a
}

func sumPartition(a, b PartitionUse) PartitionUse {
	if b.Last.After(a.Last) {
		a, b = b, a
	}
	if a.Offset == b.Offset {
		a.Served += b.Served
	}
	return a
}

func compareCauses(a, b Problem) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.API, b.API),
		cmp.Compare(a.Code, b.Code), cmp.Compare(a.Operation, b.Operation),
		cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group),
		cmp.Compare(a.TransactionalID, b.TransactionalID))
}

func sumProblem(a, b Problem) Problem {
	if b.Last.After(a.Last) {
		a, b = b, a
	}
	a.Count += b.Count
	a.First = earlier(a.First, b.First)
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
