package quorum

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Suspect is a node that the healthy majority considers faulty.
type Suspect struct {
	Node     int32  `json:"node"`
	Evidence string `json:"evidence"`
}

// A finding is a suspect as of one moment.
type finding struct {
	Suspect
	// certain means that the node reports its own fault, or cannot talk to a majority. Otherwise
	// one link may be at fault, or the other complaints may be on their way.
	certain bool
}

// maxEvidence limits the complaints that are quoted about one suspect.
const maxEvidence = 8

// findSuspects explains all complaints in pulses by as few nodes as it can. pulses lacks the nodes
// that are silent or do not take part. The result is empty unless the other nodes are a majority,
// both of the voters and of all, so a fault that all nodes share has no suspect.
func findSuspects(
	voters, observers []int32, pulses map[int32]*pulse, leader int32,
) (found []finding) {
	involved := map[int32]bool{}
	for id, p := range pulses {
		p = cmp.Or(p, new(pulse))
		involved[id] = involved[id] || p.Fault != "" || len(p.Misses) > 0
		for other := range p.Misses {
			involved[other] = true
		}
	}
	rest := slices.Concat(voters, observers)
	spareVoters := (len(voters) - 1) / 2
	spare := (len(rest) - 1) / 2
	rest = slices.DeleteFunc(rest, func(id int32) bool { return !involved[id] })
	for spareVoters >= 0 && len(found) <= spare {
		var worst nodeEvidence
		for _, id := range rest {
			if c := evidenceOf(id, rest, voters, pulses); len(c.evidence) > 0 &&
				(worst.evidence == nil || c.compare(&worst, leader) > 0) {
				worst = c
			}
		}
		if worst.evidence == nil {
			return found
		}
		found = append(found, finding{
			Suspect{worst.node, strings.Join(worst.evidence, "; ")}, worst.certain,
		})
		rest = slices.DeleteFunc(rest, func(id int32) bool { return id == worst.node })
		if !worst.observer {
			spareVoters--
		}
	}
	return nil
}

// nodeEvidence sums up the complaints that involve one node.
type nodeEvidence struct {
	node     int32
	observer bool
	faulty   bool // the node reports a fault of its own
	certain  bool // see finding
	links    int  // nodes that it misses or that miss it
	missedBy int
	evidence []string
}

func evidenceOf(id int32, among, voters []int32, pulses map[int32]*pulse) nodeEvidence {
	c := nodeEvidence{node: id, observer: !slices.Contains(voters, id)}
	own := cmp.Or(pulses[id], new(pulse))
	none := new(pulse)
	voterLinks := 0
	c.faulty = own.Fault != ""
	if c.faulty {
		c.evidence = append(c.evidence, own.Fault)
	}
	for _, other := range among {
		in := cmp.Or(pulses[other], none).Misses[id]
		out := own.Misses[other]
		if in == "" && out == "" {
			continue
		}
		c.links++
		if slices.Contains(voters, other) {
			voterLinks++
		}
		if in != "" {
			c.missedBy++
		}
		if in != "" && len(c.evidence) < maxEvidence {
			complaint := describe(in, "its")
			if c.observer && in == silentController { // An observer may have no such port.
				complaint = "no health report from it"
			}
			c.evidence = append(c.evidence, fmt.Sprintf("node %d gets %s", other, complaint))
		}
		if out != "" && len(c.evidence) < maxEvidence {
			c.evidence = append(c.evidence,
				fmt.Sprintf("it gets %s of node %d", describe(out, "the"), other))
		}
	}
	c.certain = c.faulty || voterLinks > len(voters)/2
	return c
}

func describe(complaint, article string) string {
	if complaint == slowBroker {
		return fmt.Sprintf("slow answers from %s broker port", article)
	}
	return fmt.Sprintf("no answer from %s %.20s port", article, complaint)
}

// compare orders nodes by how likely they are at fault. Of the two ends of a broken link it blames
// the observer, or else the follower, which saves an election. Observers that are certainly at
// fault come first, because each of them adds a link to every voter.
func (c *nodeEvidence) compare(o *nodeEvidence, leader int32) int {
	rank := func(b bool) int {
		if b {
			return 1
		}
		return 0
	}
	return cmp.Or(rank(c.observer && c.certain)-rank(o.observer && o.certain),
		rank(c.faulty)-rank(o.faulty), c.links-o.links, rank(c.observer)-rank(o.observer),
		rank(o.node == leader)-rank(c.node == leader), c.missedBy-o.missedBy,
		cmp.Compare(c.node, o.node))
}

// A verdict smooths findings over time. Times are those for which this process has run.
type verdict struct {
	since       map[int32]time.Duration // of the current findings
	suspects    []Suspect
	lastFinding time.Duration // when a finding last supported suspects
}

// update adopts the findings that are certain or have lasted for timeout. It keeps the suspects for
// twice that after their last finding, so that a fault that comes and goes moves leaders only once.
func (v *verdict) update(found []finding, now, timeout time.Duration) {
	var suspects []Suspect
	since := make(map[int32]time.Duration, len(found))
	for _, f := range found {
		began, known := v.since[f.Node]
		if !known {
			began = now
		}
		since[f.Node] = began
		if f.certain || now-began >= timeout {
			suspects = append(suspects, f.Suspect)
		}
	}
	v.since = since
	if suspects != nil || now-v.lastFinding >= 2*timeout {
		v.suspects = suspects
		v.lastFinding = now
	}
}

// release ends the suspicion of a node at once.
func (v *verdict) release(id int32) {
	delete(v.since, id)
	v.suspects = slices.DeleteFunc(slices.Clone(v.suspects),
		func(s Suspect) bool { return s.Node == id })
}
