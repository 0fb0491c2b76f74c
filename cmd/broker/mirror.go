package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func mirrorCommands() []command {
	return []command{{
		name:    "mirror",
		usage:   "[flags]",
		summary: "show how far a mirror has copied its source",
		details: `A mirror is a new cluster that copies a running Kafka or Oncelog, byte for byte.
Start each of its nodes with mirror.source.config, a file of client properties
for the source. It accepts no writes until "oncelog mirror promote".

The exit code is 1 if the mirror has a problem, or the cluster is not a mirror.

Examples:
    echo bootstrap.servers=old-1:9092 > source.properties
    oncelog serve --set mirror.source.config=source.properties
    oncelog mirror`,
		setup: setupMirror,
	}, {
		name:    "mirror promote",
		usage:   "[flags]",
		summary: "end the copying, and let the mirror serve its source's clients",
		details: `First point the clients at the mirror, and close their connections to the
source. The command waits until the source is idle and wholly copied. Offsets,
groups, producers and open transactions then continue here. Nothing is lost.

If the source is gone, --force truncates the logs to the latest consistent
point. There each transaction is whole or absent, together with its offsets.
Transactional producers must be restarted. The command refuses a point that
has stood still while transactions were copied, and says what it would remove.

Examples:
    oncelog mirror promote --dry-run
    oncelog mirror promote
    oncelog mirror promote --force`,
		setup: setupMirrorPromote,
	}, mirrorVerifyCommand()}
}

func setupMirror(p *process, fs *flag.FlagSet) func([]string) int {
	return setupStatus(p, fs, "promote, verify", survey.DescribeMirror, survey.MirrorSummary,
		survey.MirrorProblems, func(m *report.Mirror) bool { return m.Phase != "" })
}

// setupStatus defines a command that shows the state of a feature. It fails if that is not in use,
// or has problems. others names its other subcommands.
func setupStatus[T any](
	p *process, fs *flag.FlagSet, others string,
	describe func(context.Context, survey.Cluster) (T, error),
	summaryOf, problemsOf func(*T) []string, inUse func(*T) bool,
) func([]string) int {
	var t target
	t.define(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) > 0 && (len(args) > 1 || args[0] != "status") {
			return p.usageError("expected %s, or only flags", others)
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			status, err := describe(ctx, admin.Cluster())
			if err != nil {
				return err
			}
			problems := problemsOf(&status)
			err = p.show(*asJSON, status, func(w io.Writer) {
				printLines(w, "", summaryOf(&status))
				printLines(w, "Problem: ", problems)
			})
			if err == nil && (!inUse(&status) || problems != nil) {
				return errUnhealthy
			}
			return err
		}))
	}
}

// noteMirror explains why a command that needs coordinators will find none.
func (p *process) noteMirror(ctx context.Context, c survey.Cluster) {
	switch name, _, _ := strings.Cut(p.command, " "); name {
	case "explain", "groups", "queue", "transactions":
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		m, _ := survey.DescribeMirror(ctx, c)
		if m.Phase != "" && m.Phase != report.MirrorPromoted {
			p.notef("This cluster is a mirror. Until its promotion it accepts no writes, and " +
				"shows neither groups nor transactions.")
		}
	}
}

func printLines(w io.Writer, prefix string, lines []string) {
	for _, line := range lines {
		printLine(w, "%s%s", prefix, line)
	}
}

func setupMirrorPromote(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var how report.Promote
	t.defineDestructive(fs)
	fs.BoolVar(&how.Force, "force", false, "do without the source, and lose its latest records")
	fs.BoolVar(&how.KeepAll, "keep-all", false,
		"with --force, keep every record although transactions may be torn")
	fs.BoolVar(&how.AcceptLoss, "accept-loss", false,
		"with --force, accept the loss that a refusal has named")
	fs.BoolVar(&how.DryRun, "dry-run", false, "only print the plan")
	still := durationFlag(fs, "still", time.Second,
		"the source must not have changed for this `DURATION` (default 1s)")
	timeout := durationFlag(fs, "timeout", time.Minute,
		"give up after this `DURATION` (default 1m)")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		how.StillMillis = still.Milliseconds()
		t.changes = !how.DryRun
		switch {
		case len(args) > 0:
			return p.usageError("expected only flags")
		case how.KeepAll && !how.Force:
			return p.usageError("--keep-all needs --force")
		case how.AcceptLoss && !how.Force:
			return p.usageError("--accept-loss needs --force")
		case *still < 0 || *timeout <= *still && !how.Force:
			return p.usageError("--timeout must be longer than --still, which cannot be negative")
		case how.DryRun && !given(fs, "timeout"):
			*timeout = *still
		}
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			c := admin.Cluster()
			caveats := &caveats{p: p, shown: map[string]bool{}}
			if err := p.confirmPromotion(ctx, &t, c, how, caveats); err != nil {
				return err
			}
			result, err := p.promote(ctx, c, how, time.Now().Add(*timeout))
			if ctx.Err() != nil {
				return errors.New(`interrupted; "oncelog mirror" shows whether it is promoted`)
			}
			if err != nil && result.Phase == "" {
				return err
			}
			// The status lacks these while no node directs the mirror, and before its first pass.
			caveats.print(result.Weaker, slices.Concat(result.NotCopied, result.LowerSettings))
			printLines(p.stderr, "Warning: ", survey.PromotionWarnings(&result))
			return errors.Join(err, p.show(*asJSON, result, func(w io.Writer) {
				if err == nil {
					printLines(w, "", survey.PromotionSummary(&result))
				}
			}))
		})
	}
}

// caveats prints each note about a promotion once.
type caveats struct {
	p     *process
	shown map[string]bool
}

func (c *caveats) print(weaker, notCopied []report.MirrorNote) {
	once := func(format string, notes []report.MirrorNote) {
		for _, note := range notes {
			if !c.shown[note.String()] {
				c.shown[note.String()] = true
				c.p.notef(format, note.String())
			}
		}
	}
	once("%s", weaker)
	once("Not copied: %s.", notCopied)
}

// confirmPromotion states what will be lost or weaker, before anything changes.
func (p *process) confirmPromotion(
	ctx context.Context, t *target, c survey.Cluster, how report.Promote, caveats *caveats,
) error {
	m, err := survey.DescribeMirror(ctx, c)
	if err == nil && m.Phase == report.MirrorPromoted {
		p.notef("Nothing changes: the mirror has been promoted already, at %s.",
			m.Promotion.Time.Local().Format(time.DateTime))
		printLines(p.stderr, "Problem: ", survey.MirrorProblems(&m))
	}
	if err != nil || m.Phase != report.MirrorCopying {
		return err
	}
	caveats.print(m.Weaker, m.NotCopied)
	if !how.Force {
		p.notef(`This compares the ends of the logs. Before you stop the source, "oncelog mirror ` +
			`verify" compares all records, and finds values that only the source has compacted.`)
	}
	if how.DryRun || !how.Force && len(m.Weaker) == 0 || *t.yes || !p.interactive() {
		return nil
	}
	how.DryRun = true
	if how.Force {
		plan, err := survey.Promote(ctx, c, how)
		if err != nil {
			return err
		}
		if len(plan.Waiting) == 0 {
			caveats.print(plan.Weaker, slices.Concat(plan.NotCopied, plan.LowerSettings))
			printLines(p.stderr, "", survey.PromotionSummary(&plan))
			printLines(p.stderr, "Warning: ", survey.PromotionWarnings(&plan))
		}
	}
	return t.confirm(p, "Promote the mirror? That cannot be undone.")
}

// promote repeats its attempts until one succeeds, and begins none after the deadline.
func (p *process) promote(
	ctx context.Context, c survey.Cluster, how report.Promote, deadline time.Time,
) (result report.Promotion, err error) {
	for shown := ""; ; {
		began := time.Now()
		result, err = survey.Promote(ctx, c, how)
		if err != nil || len(result.Waiting) == 0 {
			return result, err
		}
		var reasons []string
		for _, note := range result.Waiting {
			reasons = append(reasons, note.String())
		}
		text := strings.Join(reasons[:min(len(reasons), 3)], "; ")
		if len(reasons) > 3 {
			text += "; " + prose.Count(len(reasons)-3, "more reason")
		}
		text = strings.TrimSuffix(text, ".")
		switch {
		case time.Now().Before(deadline):
		case result.Phase == report.MirrorPromoting:
			return result, fmt.Errorf("the promotion is decided, and goes on by itself: %s", text)
		default:
			return result, fmt.Errorf("not promoted, and nothing has changed: %s", text)
		}
		if text != shown {
			shown = text
			p.notef("Waiting: %s.", text)
		}
		select {
		case <-time.After(100*time.Millisecond - time.Since(began)):
		case <-ctx.Done():
			return result, ctx.Err()
		}
	}
}
