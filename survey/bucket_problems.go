package survey

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// BucketProblems returns what is wrong with the backups and tiers, as clauses. An outage of the
// bucket is one clause, however many nodes and kinds of work it stops.
func BucketProblems(b *report.BucketStatus) (all []string) {
	var down outage
	for _, p := range b.Problems {
		if p.Kind == report.BucketDown {
			down = append(down, atOrigin(p))
		} else {
			all = append(all, p.String())
		}
	}
	if down != nil {
		all = slices.Insert(all, 0, down.describe(b))
	}
	if backupIsLate(b) && !down.stopsBackups() {
		all = append(all, "the last backup is "+seconds(b.AgeMillis)+" old")
	}
	for _, h := range b.Histories {
		if b.Empty && h.SameCluster && h.Name != b.History && h.Backups > 0 {
			return append(all, fmt.Sprintf("this cluster has no topics, and the bucket has %s of "+
				"one with the same id: if it has lost its disk, stop it, empty its directories, "+
				`and run "oncelog restore --history %s"`, prose.Count(h.Backups, "backup"), h.Name))
		}
	}
	return all
}

func backupIsLate(b *report.BucketStatus) bool {
	return b.IntervalMillis > 0 && b.AgeMillis > 2*b.IntervalMillis+5*time.Minute.Milliseconds()
}

// atOrigin returns a problem as that of the node whose request has failed. The node that directs a
// backup also reports the failures of other nodes, and begins the cause with their id.
func atOrigin(p report.BucketProblem) report.BucketProblem {
	rest, named := strings.CutPrefix(p.Why, "node ")
	id, why, _ := strings.Cut(rest, ": ")
	if node, err := strconv.ParseInt(id, 10, 32); named && err == nil {
		p.Node = int32(node)
		p.Why = why
	}
	return p
}

// An outage is the problems of the kind report.BucketDown.
type outage []report.BucketProblem

// stops reports whether a kind of work fails. A node that cannot use the bucket fails at all kinds.
func (o outage) stops(what string) bool {
	return slices.ContainsFunc(o, func(p report.BucketProblem) bool {
		return p.What == what || p.What == report.CannotUseBucket
	})
}

func (o outage) stopsBackups() bool {
	return o.stops(report.CannotBackUp) || o.stops(report.CannotCatalog)
}

// describe names the nodes, one cause, and the effects.
func (o outage) describe(b *report.BucketStatus) string {
	var nodes []int32
	for _, p := range o {
		nodes = append(nodes, p.Node)
	}
	slices.Sort(nodes)
	var ids []string
	for _, id := range slices.Compact(nodes) {
		ids = append(ids, fmt.Sprint(id))
	}
	noun := "node"
	if len(ids) > 1 {
		noun = "nodes"
	}
	text := fmt.Sprintf("%s %s %s: %s", noun, series(ids, " and "), report.CannotUseBucket,
		o.cause())
	if effects := o.effects(b, len(ids)); effects != nil {
		text += ". Meanwhile " + series(effects, ", and ")
	}
	return text
}

// cause prefers the error of a node's check, which names no partition and is the most recent.
func (o outage) cause() string {
	i := slices.IndexFunc(o,
		func(p report.BucketProblem) bool { return p.What == report.CannotUseBucket })
	return strings.TrimSuffix(o[max(i, 0)].Why, ".")
}

// effects returns a clause for each kind of work that fails on so many nodes.
func (o outage) effects(b *report.BucketStatus, nodes int) (effects []string) {
	pronoun := "it"
	possessive := "its"
	if nodes > 1 {
		pronoun = "they"
		possessive = "their"
	}
	switch {
	case o.stopsBackups() && backupIsLate(b):
		effects = append(effects, "no backup is written (the last is "+seconds(b.AgeMillis)+" old)")
	case o.stopsBackups():
		effects = append(effects, "no backup is written")
	}
	if b.TieredTopics > 0 && o.stops(report.CannotReadTier) {
		effects = append(effects, possessive+" tiered records cannot be read")
	}
	if b.TieredTopics > 0 && o.stops(report.CannotCopy) {
		effects = append(effects, pronoun+" cannot copy segments, which stay on the disks")
	}
	if effects == nil && o.stops(report.CannotDelete) {
		effects = append(effects, "old objects are not deleted")
	}
	return effects
}

// series joins items with commas, and the last item with a conjunction.
func series(items []string, conjunction string) string {
	last := len(items) - 1
	if last < 1 {
		return strings.Join(items, "")
	}
	return strings.Join(items[:last], ", ") + conjunction + items[last]
}
