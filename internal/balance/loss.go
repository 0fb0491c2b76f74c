package balance

import (
	"cmp"
	"slices"
)

// A Loss is what a partition risks if a replica leads, because followers delete what their leader
// has deleted. A greater one is worse.
type Loss int

// The losses.
const (
	NoLoss      Loss = iota
	LossLater        // the replica's node is at its disk budget
	LossAlready      // the replica lacks the oldest records
)

// LossIfLedBy returns what p risks if n leads. The present leader adds no risk.
func (p *Partition) LossIfLedBy(n *Node) Loss {
	switch {
	case n.ID == p.Leader:
		return NoLoss
	case slices.Contains(p.Trimmed, n.ID) &&
		(slices.Contains(p.Replicas, n.ID) || slices.Contains(p.ISR, n.ID)):
		return LossAlready
	case n.AtBudget && !p.Kept:
		return LossLater
	}
	return NoLoss
}

func (p *placement) loss(n *node) Loss { return p.LossIfLedBy(&n.Node) }

// byLoss orders replicas by their fitness to lead, the best first.
func (p *placement) byLoss(a, b *node) int {
	return cmp.Or(first(!a.Away, !b.Away), cmp.Compare(p.unfitness(a), p.unfitness(b)))
}

// unfitness ranks a replica that is out of sync after one that only risks a later loss, because it
// may have failed.
func (p *placement) unfitness(n *node) int {
	rank := 2 * int(p.loss(n))
	lags := len(p.ISR) > 0 && slices.Contains(p.Replicas, n.ID) && !slices.Contains(p.ISR, n.ID)
	if lags && p.risksLoss() {
		rank = max(rank, 2*int(LossLater)+1)
	}
	return rank
}

func (p *placement) risksLoss() bool {
	return slices.ContainsFunc(p.on, func(n *node) bool { return p.loss(n) != NoLoss })
}

// preferComplete replaces a preferred leader that risks records, if another replica is better.
func (p *placement) preferComplete() {
	if p.loss(p.on[0]) != NoLoss {
		p.prefer(slices.MinFunc(p.on, p.byLoss))
	}
}

// prefer makes a replica the first, and keeps the order of the others.
func (p *placement) prefer(n *node) {
	copy(p.on[1:], p.on[:slices.Index(p.on, n)])
	p.on[0] = n
}
