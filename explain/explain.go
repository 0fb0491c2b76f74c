package explain

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// A Subject is the kind of thing that is explained.
type Subject string

// The subjects.
const (
	Group       Subject = "group"
	Topic       Subject = "topic"
	Transaction Subject = "transaction"
)

// DefaultPatience is twice the longest commit interval that a common client has by default.
const DefaultPatience = time.Minute

// Options adjusts the checks, and the commands in fixes.
type Options struct {
	// Patience is how long a record may wait for its consumer. A transaction or a
	// rebalance gets a quarter of it, because the broker ends those by itself. The default is
	// DefaultPatience.
	Patience time.Duration

	Program       string // the name of the binary; the default is "oncelog"
	Server        string // the default is the address that the first node advertises
	CommandConfig string // a file of client properties, or ""
}

// A Severity ranks a finding, and is the verdict of an explanation.
type Severity string

// The severities. A finding that is Healthy only informs.
const (
	Standstill Severity = "standstill"
	Warning    Severity = "warning"
	Healthy    Severity = "healthy"
)

func (s Severity) rank() int { return slices.Index([]Severity{Standstill, Warning, Healthy}, s) }

// An Explanation reports whether a subject is stalled, and why.
type Explanation struct {
	Subject  Subject   `json:"subject"`
	Name     string    `json:"name"`
	Exists   bool      `json:"exists"`
	Verdict  Severity  `json:"verdict"`
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"` // the most likely cause first
	InOrder  []string  `json:"inOrder"`  // the checks that found nothing
	// NotChecked lists the checks that lacked their facts.
	NotChecked []Gap `json:"notChecked,omitempty"`
}

// A Finding is one cause.
type Finding struct {
	Code     string   `json:"code"` // stable, for programs
	Severity Severity `json:"severity"`
	Cause    string   `json:"cause"`
	Evidence []string `json:"evidence"`
	Remedy   string   `json:"remedy,omitempty"`
	Commands []string `json:"commands,omitempty"` // for a POSIX shell
}

// A Gap is a reason why some checks did not run.
type Gap struct {
	Checks []string `json:"checks"`
	Reason string   `json:"reason"`
}

// Explain examines a group, a topic or a transactional id. An unknown name is a finding. The error
// means that the subject itself could not be described.
func Explain(
	ctx context.Context, c survey.Cluster, subject Subject, name string, o Options,
) (Explanation, error) {
	o.Patience = cmp.Or(o.Patience, DefaultPatience)
	o.Program = cmp.Or(o.Program, "oncelog")
	f, err := gather(ctx, c, subject, name, o)
	if err != nil {
		return Explanation{}, err
	}
	return f.judge(), nil
}

// Print writes e for a terminal.
func (e Explanation) Print(w io.Writer) {
	fmt.Fprintln(w, prose.Wrap("", e.Summary))
	for i, f := range e.Findings {
		label := map[Severity]string{Warning: "Warning: ", Healthy: "Note: "}[f.Severity]
		fmt.Fprintf(w, "\n%s\n", prose.Wrap(fmt.Sprintf("%d. ", i+1), label+f.Cause))
		for _, line := range f.Evidence {
			fmt.Fprintln(w, prose.Wrap("   - ", line))
		}
		if f.Remedy != "" {
			fmt.Fprintln(w, prose.Wrap("   ", "Fix: "+f.Remedy))
		}
		for _, command := range f.Commands {
			fmt.Fprintf(w, "     %s\n", command)
		}
	}
	if len(e.InOrder) > 0 {
		fmt.Fprintf(w, "\n%s\n", prose.Wrap("Passed: ", strings.Join(e.InOrder, ", ")+"."))
	}
	for _, gap := range e.NotChecked {
		text := strings.Join(gap.Checks, ", ") + " (" + gap.Reason + ")."
		fmt.Fprintf(w, "\n%s\n", prose.Wrap("Not checked: ", text))
	}
}

// maxEvidence bounds the lines of a finding.
const maxEvidence = 8

// tidy shortens the lists of a finding and escapes its texts.
func (f *Finding) tidy() {
	if more := len(f.Evidence) - maxEvidence; more > 1 {
		f.Evidence = append(f.Evidence[:maxEvidence], fmt.Sprintf("And %d more.", more))
	}
	for i, line := range f.Evidence {
		f.Evidence[i] = prose.Visible(line)
	}
	if slices.Contains(f.Commands, "") && strings.HasSuffix(f.Remedy, ":") {
		f.Remedy = strings.TrimSuffix(f.Remedy, ":") + ". A name is not safe to put in a command."
	}
	f.Cause = prose.Visible(f.Cause)
	f.Remedy = prose.Visible(f.Remedy)
	f.Commands = slices.DeleteFunc(f.Commands, func(c string) bool { return c == "" })
}
