package survey

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// The functions of this file describe a client for the console and the command. They escape users'
// text with prose.Visible.

// Name returns the client id, or a placeholder if there is none.
func (c Client) Name() string { return prose.Visible(cmp.Or(c.ID, "(no client id)")) }

// User returns the principal, or a placeholder if no login has succeeded.
func (c Client) User() string { return prose.Visible(cmp.Or(c.Principal, "(not logged in)")) }

// Software returns the library and its version, or "" if the client did not send them.
func (c Client) Software() string {
	return prose.Visible(strings.TrimSpace(c.Library + " " + c.Version))
}

// Doing summarizes a client's activity, such as "produces to a; consumes b, c; group g".
func (c Client) Doing() string {
	var produced, fetched, groups, txns, parts []string
	for _, t := range c.Topics {
		if !t.LastProduce.IsZero() {
			produced = append(produced, t.Name)
		}
		if !t.LastFetch.IsZero() {
			fetched = append(fetched, t.Name)
		}
	}
	for _, g := range c.Groups {
		groups = append(groups, g.Name)
	}
	for _, t := range c.Transactions {
		txns = append(txns, t.Name)
	}
	add := func(verb string, names []string) {
		const shown = 2
		if len(names) > shown {
			parts = append(parts, verb+strings.Join(names[:shown], ", ")+" and more")
		} else if len(names) > 0 {
			parts = append(parts, verb+strings.Join(names, ", "))
		}
	}
	add("produces to ", produced)
	add("consumes ", fetched)
	add("group ", groups)
	add("transactional id ", txns)
	switch {
	case c.IsNode:
		return "a node of this cluster"
	case c.OnlyAsked():
		return "only asks for metadata"
	case parts != nil:
		return prose.Visible(strings.Join(parts, "; "))
	}
	apis := slices.DeleteFunc(slices.Clone(c.APIs),
		func(a report.APIUse) bool { return a.Name == "ApiVersions" })
	if len(apis) == 0 {
		return "only connects"
	}
	last := slices.MaxFunc(apis, func(a, b report.APIUse) int { return a.Last.Compare(b.Last) })
	return "last sent " + prose.Visible(last.Name)
}

// Stranded returns a hint for a client that may be unable to reach the advertised addresses, or "".
func (c Client) Stranded() string {
	if !c.OnlyAsked() || slices.Contains(c.Advertised, c.Dialed) && len(c.Advertised) == 1 {
		return ""
	}
	return prose.Visible(fmt.Sprintf("This client connected to %s, was told to connect to %s, and "+
		"has done nothing else. If it should produce or consume, check that it can reach that "+
		"from %s, or change advertised.listeners.",
		c.Dialed, strings.Join(c.Advertised, ", "), c.Host))
}

// DescribeProblem returns a sentence about a client's problem, without its count and times.
func DescribeProblem(p report.Problem) string {
	var text string
	at := fmt.Sprintf("%s-%d", p.Topic, p.Partition)
	switch p.Kind {
	case report.Denied:
		text = fmt.Sprintf("%s was denied: no %s on %s",
			p.API, p.Operation, cmp.Or(subjectOf(p.Cause), "the cluster"))
	case report.Throttled:
		text = fmt.Sprintf("%s was throttled by a quota for %v",
			p.API, time.Duration(p.Millis)*time.Millisecond)
	case report.LoginFailed:
		text = "The login failed: " + p.Message
	case report.Unreadable:
		text = "The broker closed the connection: " + p.Message
	case report.Oversized:
		text = fmt.Sprintf("The batch at offset %d of %s has %d bytes, more than the client's "+
			"fetch limit of %d; it was sent anyway", p.Offset, at, p.Bytes, p.Limit)
	case report.Repeated:
		text = fmt.Sprintf("It fetches the records at offset %d of %s again and again",
			p.Offset, at)
	default:
		text = describeFailure(p)
	}
	return prose.Visible(strings.TrimSuffix(text, ".")) + "."
}

func describeFailure(p report.Problem) string {
	text := p.API
	code := kerr.TypedErrorForCode(p.Code)
	if code == nil {
		return fmt.Sprint(text, ": ", p.Kind) // of a later release
	}
	if subject := subjectOf(p.Cause); subject != "" {
		text += " for " + subject
	}
	switch {
	case p.API == "Fetch":
		text += fmt.Sprintf(" (partition %d, offset %d)", p.Partition, p.Offset)
	case p.Bytes > 0:
		text += fmt.Sprintf(" (a batch of %d bytes)", p.Bytes)
	}
	return fmt.Sprintf("%s failed with %s: %s",
		text, code.Message, cmp.Or(p.Message, code.Description))
}

func subjectOf(c report.Cause) string {
	var parts []string
	for _, part := range [][2]string{
		{"topic ", c.Topic}, {"group ", c.Group}, {"transactional id ", c.TransactionalID},
	} {
		if part[1] != "" {
			parts = append(parts, part[0]+part[1])
		}
	}
	return strings.Join(parts, ", ")
}
