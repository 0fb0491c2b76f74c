package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/internal/admin/apply"
	"oncelog/internal/declare"
	"oncelog/internal/prose"
	"oncelog/internal/shared"
	"oncelog/protocol/report"
	"oncelog/security/setup"
	"oncelog/survey"
	"oncelog/tools"
)

const (
	exitInvalidFile = 2
	exitDifferent   = 3
	exitUndone      = 4
)

func applyCommand() command {
	return command{
		name:    "apply",
		usage:   "FILE [flags]",
		summary: "make topics, settings, users, rights and quotas match a file",
		details: `FILE is YAML or JSON, or - for standard input. "oncelog export" writes one. The
whole file is checked before the first change. After a failure, run it again.

    topics:
      orders: {partitions: 6, settings: {retention.ms: 7d}}
    settings:
      auto.create.topics.enable: false
    users:
      alice: {passwordFile: alice.txt}    # or passwordEnv: NAME
    rights:
      alice:
        - {allow: "read,write", resources: [orders]}
    quotas:
      - {user: alice, producer_byte_rate: 10MB}

Nothing is removed without --prune, which touches only the sections that have
entries. On a terminal it asks before a removal, more partitions, a shorter
retention or a wider cleanup.policy. If nobody is asked, a YAML file must end
with the line "..." to remove anything, so that a truncated file does not.

The exit code is 0 for success, 1 for a refusal or a failure, and 2 for a
mistake in the file or the flags. With --exit-code, it is 3 for a difference.
It is 4 if another client has ended a password or a grant during the run.

Examples:
    oncelog apply cluster.yaml --dry-run
    oncelog apply cluster.yaml --prune --yes`,
		setup: setupApply,
	}
}

type applyFlags struct {
	target
	declare.Options
	path, since              string
	dryRun, exitCode, asJSON *bool
}

func setupApply(p *process, fs *flag.FlagSet) func([]string) int {
	var f applyFlags
	f.defineDestructive(fs)
	fs.BoolVar(&f.Prune, "prune", false, "also remove what the file's sections lack")
	fs.BoolVar(&f.KeepTopics, "keep-topics", false,
		"delete no topic, and accept one with more partitions than FILE has")
	fs.BoolVar(&f.KeepRecords, "keep-records", false, "make no change that may delete records")
	fs.StringVar(&f.since, "since", "",
		"add only grants that this earlier `FILE` lacks, and remove only denials that it has")
	fs.Func("only-revoke", "with --prune, only remove the password and grants of this `USER`",
		func(user string) error {
			f.OnlyRevoke = append(f.OnlyRevoke, user)
			return nil
		})
	f.dryRun = fs.Bool("dry-run", false, "only check, and print what would change")
	f.exitCode = fs.Bool("exit-code", false, "with --dry-run, exit with 3 if anything differs")
	f.asJSON = jsonFlag(fs)
	return func(args []string) int {
		switch {
		case len(args) != 1:
			return p.usageError("expected one file, or - for standard input")
		case *f.exitCode && !*f.dryRun:
			return p.usageError("--exit-code needs --dry-run")
		case f.OnlyRevoke != nil && !f.Prune:
			return p.usageError("--only-revoke needs --prune")
		}
		f.path = args[0]
		run, err := f.load(p)
		if err != nil {
			return p.fail(exitInvalidFile, f.locate(err))
		}
		f.changes = !*f.dryRun
		f.ownsRights = run.File.Has(declare.Users) || run.File.Has(declare.Rights)
		var result applyResult
		err = f.withAdmin(p, func(ctx context.Context, admin tools.Admin) (err error) {
			run.Admin = admin
			result, err = f.run(ctx, p, run)
			return f.locate(err)
		})
		if err == nil && *f.exitCode && len(result.Changes) > 0 {
			return exitDifferent
		}
		if errors.Is(err, apply.ErrUndone) {
			return p.fail(exitUndone, err)
		}
		return p.exit(err)
	}
}

// locate adds the name of the file to an error that has one of its lines.
func (f *applyFlags) locate(err error) error {
	if problem, ok := errors.AsType[declare.Problem](err); !ok || problem.Line == 0 {
		return err
	}
	if f.path == "-" {
		return fmt.Errorf("standard input, %w", err)
	}
	return fmt.Errorf("%s, %w", f.path, err)
}

// load reads the file and its passwords.
func (f *applyFlags) load(p *process) (*apply.Run, error) {
	var data []byte
	var err error
	if f.path == "-" {
		data, err = io.ReadAll(io.LimitReader(p.stdin, declare.MaxFileBytes+1))
	} else {
		data, err = readStart(f.path, declare.MaxFileBytes+1)
	}
	if err != nil {
		return nil, err
	}
	run := &apply.Run{Options: f.Options, Passwords: map[string]string{}}
	run.File, err = declare.Decode(data)
	if err != nil {
		return nil, err
	}
	if f.since != "" {
		data, err = readStart(f.since, declare.MaxFileBytes+1)
		if err == nil {
			run.Options.Since, err = declare.Decode(data)
		}
		if err != nil { // The line of a problem is not one of FILE.
			return nil, fmt.Errorf("--since %s: %v", f.since, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(run.File.Users)) {
		u := run.File.Users[name]
		if !u.HasPassword() {
			continue
		}
		run.Passwords[name], err = f.password(p, name, u)
		if err != nil {
			err = fmt.Errorf("the password of %s: %w", name, err)
			return nil, declare.Problem{Line: u.Line, Err: err}
		}
	}
	return run, nil
}

// readStart returns the first bytes of a file.
func readStart(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

func (f *applyFlags) password(p *process, name string, u declare.User) (string, error) {
	const maxBytes = 4096 // more than any valid password, also in UTF-16
	source := "the variable " + u.PasswordEnv
	text := p.getenv(u.PasswordEnv)
	if u.PasswordFile != "" {
		source = config.ExpandHome(u.PasswordFile)
		if !filepath.IsAbs(source) {
			source = filepath.Join(filepath.Dir(f.path), source)
		}
		data, err := readStart(source, maxBytes)
		if err != nil {
			return "", err
		}
		text = config.DecodeText(data)
	}
	password := strings.TrimRight(text, "\r\n")
	if password == "" {
		return "", fmt.Errorf("%.300s is empty: put the password there", source)
	}
	return password, setup.CheckLogin(name, password)
}

type applyResult struct {
	Applied     bool                       `json:"applied"` // false for a dry run and a failure
	Changes     []declare.Change           `json:"changes"`
	Notes       []string                   `json:"notes"`
	NeedRestart []string                   `json:"needRestart"` // settings of the file
	Undelete    map[string]report.Deletion `json:"undelete,omitempty"`
	Error       string                     `json:"error,omitempty"`
}

func (f *applyFlags) run(ctx context.Context, p *process, run *apply.Run) (applyResult, error) {
	plan, err := run.Prepare(ctx)
	if err != nil {
		return applyResult{}, err
	}
	r := applyResult{
		Changes: append([]declare.Change{}, plan.Changes()...),
		Notes:   append([]string{}, plan.Notes...), NeedRestart: []string{},
	}
	isUnsure := r.count(declare.Remove) > 0 && !run.File.Whole
	if isUnsure && *f.dryRun {
		r.Notes = append(r.Notes, `If nobody is asked, the removals need the last line "...".`)
	}
	if !*f.asJSON {
		r.printPlan(p.stdout)
	}
	if !*f.dryRun {
		if err := f.approve(p, r, run.File); err != nil {
			return r, err
		}
		if len(r.Changes) > 0 {
			err = run.Execute(ctx, plan)
		}
		r.Applied = err == nil
		r.Undelete = run.Deletions
		r.NeedRestart = waitingSettings(ctx, run, r.Changes)
	}
	if errors.Is(err, apply.ErrUndone) {
		err = fmt.Errorf("%w; remove it from the file if that is to last", err)
		r.Error = err.Error()
	} else if err != nil {
		err = fmt.Errorf("%w; some changes may have been made, so run the command again", err)
		r.Error = err.Error()
	}
	return r, errors.Join(err, p.show(*f.asJSON, r, r.printOutcome))
}

// approve asks a person if a change needs that. If nobody is asked, it refuses to remove what a
// truncated file may lack.
func (f *applyFlags) approve(p *process, r applyResult, file *declare.File) error {
	risky := slices.DeleteFunc(slices.Clone(r.Changes),
		func(c declare.Change) bool { return !c.NeedsConsent() })
	removals := r.count(declare.Remove)
	switch {
	case len(risky) == 0:
		return nil
	case !*f.yes && p.interactive():
		if *f.asJSON {
			r.printPlan(p.stderr)
		}
		return p.confirm("%s. Continue?", describeRisks(risky))
	case !*f.yes && f.path == "-" && prose.IsTerminal(p.stderr):
		return errors.New("nothing has changed: standard input holds the file, so add --yes " +
			"instead of an answer")
	case removals > 0 && !file.Whole:
		return fmt.Errorf(`nothing has changed, because a truncated file would look the same: to `+
			`confirm %s without a question, end the file with the line "..."`,
			prose.Count(removals, "removal"))
	}
	return nil
}

// describeRisks returns one sentence, because the diff may have scrolled out of sight.
func describeRisks(changes []declare.Change) string {
	names := map[string][]string{}
	for _, c := range changes {
		verb := "may delete records by the settings of"
		switch {
		case c.Kind == declare.KindTopic:
			verb = "deletes, with all records, the topics"
		case c.Kind == declare.KindPartitions:
			verb = "moves keys to new partitions in"
		case c.Kind == declare.KindSetting && c.Risk != "":
			verb = "may delete records by the setting"
		case c.Risk == "":
			verb = "removes"
			c.Name = c.Subject()
		}
		names[verb] = append(names[verb], c.Name)
	}
	var parts []string
	for _, verb := range slices.Sorted(maps.Keys(names)) {
		parts = append(parts, verb+" "+prose.Abridge(slices.Compact(names[verb])))
	}
	return "This " + strings.Join(parts, "; it ")
}

// waitingSettings asks the nodes which settings of a run wait for a restart.
func waitingSettings(ctx context.Context, run *apply.Run, changes []declare.Change) []string {
	keys := slices.Collect(maps.Keys(run.File.Settings))
	for _, c := range changes {
		if c.Kind == declare.KindSetting {
			keys = append(keys, c.Name)
		}
	}
	keys = slices.DeleteFunc(keys, shared.IsDynamic)
	waiting := []string{}
	if len(keys) == 0 {
		return waiting
	}
	// If the nodes do not answer, "oncelog config diff" tells later.
	s, _, _ := survey.DescribeSettings(ctx, run.Admin.Cluster(), "")
	for _, n := range onlyKeys(s, keys...).Nodes {
		waiting = append(waiting, n.Pending()...)
	}
	slices.Sort(waiting)
	return slices.Compact(waiting)
}

func (r applyResult) count(action declare.Action) (n int) {
	for _, c := range r.Changes {
		if c.Action == action {
			n++
		}
	}
	return n
}

func (r applyResult) printPlan(w io.Writer) {
	for _, c := range r.Changes {
		printLine(w, "%s", c)
	}
	printLines(w, "Note: ", r.Notes)
}

func (r applyResult) printOutcome(w io.Writer) {
	for _, name := range slices.Sorted(maps.Keys(r.Undelete)) {
		printLine(w, "Deleted the topic %s. %s", name, undoText(name, r.Undelete[name]))
	}
	counts := []any{r.count(declare.Add), r.count(declare.Alter), r.count(declare.Remove)}
	switch {
	case r.Error != "":
	case len(r.Changes) == 0:
		printLine(w, "There is nothing to change.")
	case r.Applied:
		printLine(w, "Added %d, changed %d and removed %d.", counts...)
	default:
		printLine(w, "This would add %d, change %d and remove %d. Nothing has changed.", counts...)
	}
	if len(r.NeedRestart) > 0 {
		printLine(w, `The nodes need a restart for %s: run "oncelog cluster restart".`,
			prose.Abridge(r.NeedRestart))
	}
}

func exportCommand() command {
	return command{
		name:    "export",
		summary: "print the topics, settings, users, rights and quotas as a file",
		details: `"oncelog apply" reads that file. It has no passwords and no secrets, so for
another cluster, give each user a passwordFile or a passwordEnv. It has only the
topics that the caller may describe.

Example:
    oncelog export > cluster.yaml`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			t := target{ownsRights: true}
			t.define(fs)
			return func([]string) int {
				return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
					state, err := apply.Read(ctx, admin)
					if err != nil {
						return err
					}
					if state.HidesTopics {
						p.notef(`This user may not describe every topic, so the file lacks the ` +
							`last line "...", which would let --prune delete the others.`)
					}
					_, err = io.WriteString(p.stdout, declare.Export(state))
					return err
				}))
			}
		},
	}
}
