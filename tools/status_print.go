package tools

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// Print writes the nodes and the problems for a person. Partitions with the same state and causes
// share an entry, so that one lost node takes a few lines however many partitions it has.
func (s *Status) Print(w io.Writer) {
	verdict := "healthy"
	if !s.Healthy {
		verdict = "not healthy"
	}
	fmt.Fprintf(w, "Cluster %s is %s: %s, %s, %s.\n\n", visible(s.ClusterID), verdict,
		count(len(s.Nodes), "node"), count(s.Topics, "topic"), count(s.Partitions, "partition"))
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tADDRESS\tRACK\tSTATE\tMETADATA\tLEADERS\tPREFERRED\tREPLICAS")
	for _, n := range s.Nodes {
		metadata := "-"
		if n.ID == s.Controller {
			metadata = "controller"
		} else if n.MetadataLag >= 0 {
			metadata = fmt.Sprint(n.MetadataLag, " behind")
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\t%d\t%d\t%d\n",
			n.ID, visible(cmp.Or(n.Address, "-")), visible(cmp.Or(n.Rack, "-")), n.State, metadata,
			n.Leaders, n.Preferred, n.Replicas)
	}
	table.Flush()
	if len(s.Problems) > 0 {
		fmt.Fprintln(w)
	}
	for _, problem := range s.Problems {
		fmt.Fprintf(w, "%s%s.\n", strings.ToUpper(problem[:1]), visible(problem[1:]))
	}
	for _, state := range []string{offline, underMinISR, underReplicated} {
		for _, alike := range s.groups(state) {
			printTrouble(w, alike)
		}
	}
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
			i, index[key], groups = len(groups), len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}

var stateTitles = map[string]string{
	offline:         "Offline, no reads or writes",
	underMinISR:     "Under min ISR, no writes with acks=all",
	underReplicated: "Under-replicated",
}

var reasonTexts = map[string]string{
	nodeFenced:       "is fenced",
	nodeUnreachable:  "cannot be reached",
	nodeUnregistered: "is not registered",
	reasonStorage:    "has a storage error; see its log",
	reasonCatchingUp: "is catching up",
	reasonNoLeader:   "is up, but may lack acknowledged records",
}

func printTrouble(w io.Writer, alike []PartitionStatus) {
	first := alike[0]
	fmt.Fprintf(w, "\n%s: %s\n    %s\n", stateTitles[first.State], count(len(alike), "partition"),
		abridge(mapSlice(alike, PartitionStatus.name)))
	for i, cause := range first.Causes {
		fmt.Fprintf(w, "    node %d %s", cause.Node, reasonTexts[cause.Reason])
		var behind int64
		for _, p := range alike {
			behind += max(p.Causes[i].Behind, 0)
		}
		if behind > 0 {
			fmt.Fprintf(w, ", %s behind", count(behind, "offset"))
		}
		fmt.Fprintln(w)
	}
	if text := candidates(first); text != "" {
		fmt.Fprintf(w, "    %s\n", text)
	}
}

// candidates says which nodes an offline partition waits for.
func candidates(p PartitionStatus) string {
	sorted := func(ids []int32) string { return joinIDs(slices.Sorted(slices.Values(ids))) }
	switch {
	case p.State != offline:
		return ""
	case len(p.Eligible)+len(p.ISR) > 0:
		return "eligible to lead: " + sorted(slices.Concat(p.ISR, p.Eligible))
	case len(p.LastKnown) > 0:
		return "no replica is known to be complete; last eligible: " + sorted(p.LastKnown)
	}
	return "no replica is known to be complete"
}

func count[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// abridge lists the first few names.
func abridge(names []string) string {
	const shown = 4
	text := strings.Join(mapSlice(names[:min(len(names), shown)], visible), ", ")
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return text
}

// visible escapes the characters that a terminal would act on or hide.
func visible(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
