package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/admin/apply"
	"oncelog/internal/declare"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/survey"
)

const (
	// declarationInterval separates the looks at the passwords. Each secret adds secretInterval.
	declarationInterval = 15 * time.Second
	secretInterval      = 500 * time.Millisecond
	// maxDeclarationBackoff limits the time between attempts that keep failing.
	maxDeclarationBackoff = 2 * time.Minute
)

var (
	errUnapplied = errors.New("the declaration is not applied yet")
	// errUnwatched leaves the pod ready, because the declaration of its release has been applied.
	errUnwatched = errors.New("new passwords are not applied")
)

// followDeclaration applies each declaration of the release once, while the broker runs.
func (s *podSupervisor) followDeclaration(ctx context.Context) {
	record := &pod.Keeper{
		File: s.applied, API: &s.claims.api, Secret: s.claims.set + "-applied",
		ReadSerial: func(ctx context.Context) (int64, error) {
			return apply.ReadSerial(ctx, &s.broker)
		},
		WriteSerial: func(ctx context.Context, serial int64) error {
			return apply.WriteSerial(ctx, &s.broker, serial)
		},
	}
	var tried, logged string
	var due time.Time
	var backoff time.Duration
	for ; ctx.Err() == nil; sleep.For(ctx, podRetry) {
		release, _ := s.node.Observer.Last()
		if *s.unready.Load() != nil || release.Replicas == 0 ||
			release.Declared == tried && time.Now().Before(due) {
			continue
		}
		secrets, err := s.applyDeclaration(ctx, release, record)
		if err == nil || release.Declared != tried {
			backoff = 0
		} else {
			backoff = min(2*backoff+time.Second, maxDeclarationBackoff)
		}
		tried = release.Declared
		due = time.Now().Add(declarationInterval + time.Duration(secrets)*secretInterval + backoff)
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			s.log.Error("cannot apply the declaration", "error", err)
		}
		logged = fmt.Sprint(err)
		if errors.Is(err, errUnwatched) {
			err = nil
		}
		s.unapplied.Store(&err)
	}
}

// applyDeclaration returns the number of secrets that it has read.
func (s *podSupervisor) applyDeclaration(
	ctx context.Context, release pod.Release, record *pod.Keeper,
) (secrets int, _ error) {
	last, err := record.Read(ctx)
	if err != nil && last.Release == release.Declared {
		return 0, fmt.Errorf("%w: %w", errUnwatched, err)
	}
	if err != nil {
		return 0, err
	}
	if release.Declared == "" {
		return 0, s.forgetDeclaration(ctx, record, last)
	}
	d, err := pod.ReadDeclaration(ctx, &s.claims.api, s.claims.set+"-release", release.Declared)
	d.SuperUsers = s.superUsers
	isSameRelease := last.Release == release.Declared
	switch {
	case err != nil && !errors.Is(err, pod.ErrNoPassword) && isSameRelease:
		return d.Secrets, fmt.Errorf("%w: %w", errUnwatched, err)
	case err != nil:
		return d.Secrets, err
	case isSameRelease && last.Digest == d.Digest && d.FormerSuperUsers(last) == nil &&
		!(release.AcceptsDeletion && last.AwaitsConsent()):
		return d.Secrets, nil
	}
	if err := s.dropMetrics(ctx, d, last); err != nil {
		return d.Secrets, err
	}
	if last.Lost && !s.acceptsLogins && d.Env != nil {
		s.log.Warn("no declared password is set, because there is no record of the cluster's "+
			"earlier declarations, and an operator may have replaced one since",
			"advice", `run "oncelog user passwd" or "user add" for those that you need`)
		last = d.AssumePasswords(last)
	}
	last = d.Unchanged(last)
	if isSameRelease {
		last.Release = release.Declared
	}
	if err := record.Write(ctx, last); err != nil {
		return d.Secrets, err
	}
	runs, err := s.applyPending(ctx, d, last, release.AcceptsDeletion)
	if err != nil {
		return d.Secrets, err
	}
	return d.Secrets, record.Commit(ctx, d.Record(release.Declared, runs))
}

// forgetDeclaration empties the record once a release declares nothing.
func (s *podSupervisor) forgetDeclaration(
	ctx context.Context, record *pod.Keeper, last pod.Applied,
) error {
	if reflect.ValueOf(last).IsZero() {
		return nil
	}
	if err := s.dropMetrics(ctx, pod.Declaration{}, last); err != nil {
		return err
	}
	return record.Write(ctx, pod.Applied{})
}

// dropMetrics removes the login of a ServiceMonitor that has been turned off.
func (s *podSupervisor) dropMetrics(
	ctx context.Context, d pod.Declaration, last pod.Applied,
) error {
	if !d.DropsMetrics(last) {
		return nil
	}
	users, err := s.listUsers(ctx)
	if err != nil || !slices.Contains(users, pod.MetricsUser) {
		return err
	}
	args := []string{"user", "remove", pod.MetricsUser, "--yes"}
	cmd, err := s.command(append(args, s.flags.configFlags.args()...))
	if err != nil {
		return err
	}
	return runUntil(ctx, cmd)
}

// applyPending returns pod.Applied.Runs.
func (s *podSupervisor) applyPending(
	ctx context.Context, d pod.Declaration, last pod.Applied, consent bool,
) (leftOut map[string][]pod.Setting, _ error) {
	users, err := s.listUsers(ctx)
	if err != nil {
		return nil, err
	}
	leftOut = map[string][]pod.Setting{}
	for _, run := range d.Runs {
		leftOut[run.ID] = nil
		if !consent {
			leftOut[run.ID] = last.Runs[run.ID]
		} else if named := last.Runs[run.ID]; len(named) > 0 {
			// The consent is not for a value that an operator has set since.
			now, err := s.findLeftOut(ctx, run, d.Env)
			if err != nil {
				return nil, err
			}
			last.Runs[run.ID] = slices.DeleteFunc(now,
				func(setting pod.Setting) bool { return !slices.Contains(named, setting) })
		}
	}
	flags := []string{"--yes"}
	if !consent { // A retention may have been raised by hand, or by a restore.
		flags = append(flags, "--keep-records")
	}
	runs := d.Pending(last, users, consent)
	for _, run := range runs {
		for _, name := range run.Removed {
			s.log.Warn(`a declared user stays removed, unless you run "oncelog user add"`,
				"user", name)
		}
		err := s.runApply(ctx, run, d.Env, os.Stdout, flags...)
		if err == nil && !consent && run.ID != "" {
			leftOut[run.ID], err = s.findLeftOut(ctx, run, d.Env)
		}
		if err != nil {
			return nil, err
		}
	}
	if runs != nil {
		s.log.Info("applied the declaration")
	}
	return leftOut, nil
}

// findLeftOut returns the settings that still differ after a run without consent.
func (s *podSupervisor) findLeftOut(
	ctx context.Context, run pod.Run, passwords []string,
) (settings []pod.Setting, _ error) {
	var out bytes.Buffer
	var result applyResult
	if err := s.runApply(ctx, run, passwords, &out, "--dry-run", "--json"); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		return nil, err
	}
	for _, c := range result.Changes {
		from := *cmp.Or(c.From, new(""))
		switch c.Kind {
		case declare.KindTopicSetting:
			settings = append(settings, pod.Setting{Topic: c.Name, Key: c.Key, From: from})
		case declare.KindSetting:
			settings = append(settings, pod.Setting{Key: c.Name, From: from})
		}
	}
	return settings, nil
}

func (s *podSupervisor) listUsers(ctx context.Context) (names []string, _ error) {
	resp, err := new(kmsg.DescribeUserSCRAMCredentialsRequest).RequestWith(ctx,
		survey.At(&s.broker, survey.AnyNode))
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Results {
		names = append(names, r.User)
	}
	return names, survey.CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// runApply never deletes a topic. Helm drops or renames some keys of its values, and a rollback
// brings back earlier ones.
func (s *podSupervisor) runApply(
	ctx context.Context, run pod.Run, passwords []string, stdout io.Writer, flags ...string,
) error {
	args := append([]string{"apply", "-"}, flags...)
	if run.Prune {
		args = append(args, "--prune", "--keep-topics")
	}
	for _, user := range run.Revoked {
		args = append(args, "--only-revoke="+user)
	}
	cmd, err := s.command(append(args, s.flags.configFlags.args()...))
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd.Env = slices.Concat(cmd.Env, passwords)
	cmd.Stdin = bytes.NewReader(run.File)
	cmd.Stdout = stdout
	cmd.Stderr = &stderr
	if err := runUntil(ctx, cmd); err != nil {
		return fmt.Errorf("%s (%w)", strings.TrimSpace(stderr.String()), err)
	}
	return nil
}
