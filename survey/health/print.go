package health

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// Print writes the nodes and the problems for a person. Partitions with the same state and causes
// share an entry, so that one lost node takes a few lines however many partitions it has.
func (s *Status) Print(w io.Writer) {
	verdict := "healthy"
	if !s.Healthy {
		verdict = "not healthy"
	}
	fmt.Fprintf(w, "Cluster %s is %s: %s, %s, %s.\n\n", prose.Visible(s.ClusterID), verdict,
		prose.Count(len(s.Nodes), "node"), prose.Count(s.Topics, "topic"),
		prose.Count(s.Partitions, "partition"))
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	size := func(text string) string {
		if s.Balancer == nil {
			return ""
		}
		return text + "\t"
	}
	fmt.Fprintf(table, "NODE\tADDRESS\tRACK\tSTATE\tMETADATA\tLEADERS\tPREFERRED\tREPLICAS\t"+
		"%sROLES\tQUORUM\n", size("SIZE"))
	for _, n := range s.Nodes {
		metadata := "-"
		if n.ID == s.Controller {
			metadata = "controller"
		} else if n.MetadataLag >= 0 {
			metadata = fmt.Sprint(n.MetadataLag, " behind")
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s%s\t%s\n",
			n.ID, prose.Visible(cmp.Or(n.Address, "-")), prose.Visible(cmp.Or(n.Rack, "-")),
			strings.TrimSuffix(n.State+","+n.Intention, ","), metadata, n.Leaders, n.Preferred,
			n.Replicas, size(prose.Bytes(n.Bytes)), n.Roles, cmp.Or(n.Quorum, "-"))
	}
	table.Flush()
	if len(s.Problems) > 0 {
		fmt.Fprintln(w)
	}
	for _, problem := range s.Problems {
		fmt.Fprintf(w, "%s%s.\n", strings.ToUpper(problem[:1]), prose.Visible(problem[1:]))
	}
	for _, t := range s.Troubles() {
		fmt.Fprintf(w, "\n%s: %s\n    %s\n", t.Title, prose.Count(len(t.Partitions), "partition"),
			prose.Abridge(t.Partitions))
		for _, cause := range t.Causes {
			fmt.Fprintf(w, "    %s\n", cause)
		}
	}
	if s.Moves != nil {
		fmt.Fprintf(w, "\nMoving: %s\n", s.Moves.Summary())
		for _, wait := range s.Moves.Waits() {
			fmt.Fprintf(w, "    %s\n", wait)
			if wait.Stalled {
				fmt.Fprintf(w, "    %s\n", wait.Remedy)
			}
		}
	}
	if m := s.Balancer; m != nil && m.Managed {
		fmt.Fprintf(w, "\nBalancer: %s\n", survey.Activity(m))
		for _, wait := range m.Waits {
			if wait.Remedy == "" {
				fmt.Fprintf(w, "    %s\n", prose.Visible(wait.Text))
			}
		}
	}
	for _, warning := range s.Warnings {
		fmt.Fprintf(w, "\nWarning: %s\n    %s\n", prose.Visible(warning.Text),
			prose.Visible(warning.Remedy))
	}
}

// A Trouble is a group of degraded partitions with the same state and causes, as text.
type Trouble struct {
	State      string   `json:"state"`
	Title      string   `json:"title"`
	Causes     []string `json:"causes"`
	Partitions []string `json:"partitions"`
}

// Troubles groups the degraded partitions by their state and causes, worst first.
func (s *Status) Troubles() []Trouble {
	all := []Trouble{}
	for _, state := range []string{Offline, UnderMinISR, UnderReplicated} {
		all = append(all, mapSlice(s.groups(state), describeAlike)...)
	}
	return all
}

// groups returns the partitions in a state, grouped by their causes.
func (s *Status) groups(state string) (groups [][]PartitionStatus) {
	index := map[string]int{}
	for _, p := range s.Troubled {
		if p.State != state {
			continue
		}
		key := fmt.Sprint(candidates(p), mapSlice(p.Causes, func(c Cause) string {
			return fmt.Sprint(c.Node, c.Reason)
		}))
		i, ok := index[key]
		if !ok {
			i = len(groups)
			index[key] = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}

var stateTitles = map[string]string{
	Offline:         "Offline, no reads or writes",
	UnderMinISR:     "Under min ISR, no writes with acks=all",
	UnderReplicated: "Under-replicated",
}

var reasonTexts = map[string]string{
	Fenced:           "is fenced",
	Unreachable:      "cannot be reached",
	Unregistered:     "is not registered",
	reasonStorage:    "has a storage error; see its log",
	reasonSuspect:    "is suspect",
	reasonCatchingUp: "is catching up",
	reasonNoLeader:   "is up, but may lack acknowledged records",
}

func describeAlike(alike []PartitionStatus) Trouble {
	first := alike[0]
	t := Trouble{
		State: first.State, Title: stateTitles[first.State],
		Partitions: mapSlice(alike, PartitionStatus.name),
	}
	for i, cause := range first.Causes {
		text := fmt.Sprintf("node %d %s", cause.Node, reasonTexts[cause.Reason])
		var behind int64
		for _, p := range alike {
			behind += max(p.Causes[i].Behind, 0)
		}
		if behind > 0 {
			text += ", " + prose.Count(behind, "offset") + " behind"
		}
		t.Causes = append(t.Causes, text)
	}
	t.Causes = append(t.Causes, candidates(first)...)
	return t
}

// candidates describes which nodes an offline partition waits for, and how to go on without them.
func candidates(p PartitionStatus) (lines []string) {
	switch eligible := slices.Concat(p.ISR, p.Eligible); {
	case p.State != Offline:
		return nil
	case len(eligible) > 0:
		lines = []string{"eligible to lead: " + joinIDs(slices.Sorted(slices.Values(eligible)))}
	default:
		lines = []string{"no replica is known to be complete, so the longest log will lead"}
	}
	if len(p.Awaited) == 0 {
		return lines
	}
	lines = append(lines, "it waits for node "+joinIDs(p.Awaited))
	if p.hasRunningReplica() {
		return append(lines, `to go on with the longest running log, and give up what that lacks, `+
			`run "oncelog cluster elect"`)
	}
	// The node runs, and replacing it would give up its other partitions too.
	if slices.ContainsFunc(p.Causes, func(c Cause) bool { return c.Reason == reasonStorage }) {
		return append(lines, "to go on without its records, see "+
			"docs/troubleshooting.md#a-partition-is-offline")
	}
	return append(lines, fmt.Sprintf(`to go on without its records, run `+
		`"oncelog cluster replace %d --force" and start an empty node with that id`, p.Awaited[0]))
}

func joinIDs(ids []int32) string {
	return strings.Join(mapSlice(ids, func(id int32) string { return fmt.Sprint(id) }), ",")
}

func mapSlice[T, U any](in []T, f func(T) U) []U {
	out := make([]U, len(in))
	for i, v := range in {
		out[i] = f(v)
	}
	return out
}
