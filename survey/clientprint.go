package survey

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"oncelog/internal/prose"
)

// Print writes one line for each client, and the latest problem of each that has one.
func (cs Clients) Print(w io.Writer, now time.Time) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(cs.Clients) == 0 {
		fmt.Fprintln(table, "No clients in the last hour.")
	} else {
		fmt.Fprintln(table, "CLIENT-ID\tHOST\tPRINCIPAL\tLIBRARY\tOPEN\tLAST-SEEN\tACTIVITY")
	}
	for _, c := range cs.Clients {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%s\t%s\n", c.Name(), prose.Visible(c.Host),
			c.User(), cmp.Or(c.Software(), "-"), c.Open, seenAgo(now, c.LastSeen), c.Doing())
	}
	table.Flush()
	for _, c := range cs.Clients {
		if len(c.Problems) > 0 {
			p := c.Problems[0]
			fmt.Fprintf(w, "\n%s from %s has %s, the latest %s:\n    %s\n",
				c.Name(), prose.Visible(c.Host), prose.Count(len(c.Problems), "problem"),
				seenAgo(now, p.Last), DescribeProblem(p))
		}
	}
	cs.printGaps(w)
}

// PrintDetails writes all that is known of each client.
func (cs Clients) PrintDetails(w io.Writer, now time.Time) {
	for i, c := range cs.Clients {
		if i > 0 {
			fmt.Fprintln(w)
		}
		c.print(w, func(t time.Time) string { return seenAgo(now, t) })
	}
	cs.printGaps(w)
}

func (cs Clients) printGaps(w io.Writer) {
	if cs.Omitted > 0 {
		fmt.Fprintf(w, "\nToo many to list: at least %s missing.\n",
			prose.Count(cs.Omitted, "client"))
	}
	for _, s := range cs.Silent {
		fmt.Fprintf(w, "\nThe data of node %d is missing: %s.\n", s.Node, prose.Visible(s.Reason))
	}
}

func (c Client) print(w io.Writer, ago func(time.Time) string) {
	fmt.Fprintf(w, "%s: %s from %s on listener %s, with %s.\n", c.Name(), c.User(),
		prose.Visible(c.Host), prose.Visible(c.Listener),
		cmp.Or(c.Software(), "an unnamed library"))
	fmt.Fprintf(w, "First seen %s, last %s; %s open, %d closed; sent %d bytes, received %d.\n",
		ago(c.Since), ago(c.LastSeen), prose.Count(c.Open, "connection"), c.Closed,
		c.BytesIn, c.BytesOut)
	if hint := c.Stranded(); hint != "" {
		fmt.Fprintln(w, hint)
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	last := ""
	defer table.Flush()
	row := func(header string, cells ...any) {
		if header != last {
			fmt.Fprintf(table, "\n%s\n", strings.ReplaceAll(header, " ", "\t"))
		}
		texts := make([]string, len(cells))
		for i, cell := range cells {
			texts[i] = prose.Visible(fmt.Sprint(cell))
		}
		last = header
		fmt.Fprintln(table, strings.Join(texts, "\t"))
	}
	for _, p := range c.Problems {
		row("LAST TIMES PROBLEM", ago(p.Last), p.Count, DescribeProblem(p))
	}
	for _, t := range c.Topics {
		row("TOPIC PRODUCED FETCHED ISOLATION LAST",
			t.Name, t.ProducedBytes, t.FetchedBytes, t.Isolation(), ago(t.Last()))
	}
	for _, p := range c.Partitions {
		row("TOPIC PARTITION FETCH-OFFSET LAST", p.Topic, p.Partition, p.Offset, ago(p.Last))
	}
	for _, g := range c.Groups {
		row("GROUP LAST", g.Name, ago(g.Last))
	}
	for _, t := range c.Transactions {
		row("TRANSACTIONAL-ID LAST", t.Name, ago(t.Last))
	}
	for _, a := range c.APIs {
		row("API VERSION REQUESTS LAST", a.Name, a.Version, a.Count, ago(a.Last))
	}
}

func seenAgo(now, t time.Time) string {
	return max(now.Sub(t), 0).Round(time.Second).String() + " ago"
}
