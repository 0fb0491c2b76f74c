package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"reflect"
	"slices"
	"time"

	"oncelog/internal/admin/apply"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	// declarationInterval separates the looks at the passwords. Each secret adds secretInterval.
	declarationInterval = 15 * time.Second
	secretInterval      = 500 * time.Millisecond
	// maxDeclarationBackoff limits the time between attempts that keep failing.
	maxDeclarationBackoff = 2 * time.Minute
	// outcomeTime is how long pod 0 tries to learn what a run has done. A stop waits as long.
	outcomeTime = time.Minute
	// appliedSuffix ends the name of the secret of a pod.Keeper.
	appliedSuffix = "-applied"
)

var (
	errUnapplied = errors.New("the declaration is not applied yet")
	// errUnwatched leaves the pod ready, because the declaration of its release has been applied.
	errUnwatched = errors.New("new passwords are not applied")
	errIdle      = errors.New("only node 0 applies declare and its passwords, and it has been " +
		"removed: delete this pod, which then joins anew")
	// errIncomplete makes the pod unready, but holds back no client and no further change.
	errIncomplete = errors.New("all else is applied")
	// errMirror leaves the pod ready too.
	errMirror = errors.New("a mirror has the topics and rights of its source, so declare and " +
		"the login for metrics wait for its promotion")
)

// idle sets the readiness of a pod whose node has been removed. Pod 0 is ready only while its
// release declares nothing, because a revocation would otherwise seem to be applied. So for pod 0,
// idle follows the release until ctx is done.
func (s *podSupervisor) idle(ctx context.Context) {
	if s.id != 0 {
		s.idles.Store(true)
		return
	}
	for ; ctx.Err() == nil; sleep.For(ctx, podInterval) {
		var why error
		err := s.node.Observer.Refresh(ctx)
		if release := s.node.Observer.Last(); release.Declared != "" {
			why = errIdle
		} else if !release.Known {
			why = err
		}
		last := s.unapplied.Swap(&why)
		if why == errIdle && *last != errIdle {
			s.log.Error("cannot apply the declaration", "error", why)
		}
		s.idles.Store(true)
	}
}

func (s *podSupervisor) newKeeper() *pod.Keeper {
	return &pod.Keeper{
		File: s.applied, API: &s.claims.api, Secret: s.claims.set + appliedSuffix,
		Restores: s.restores, HasFounded: s.hasFounded,
		ClusterID: func(ctx context.Context) (string, error) {
			m, err := survey.Metadata(ctx, &s.broker, []string{})
			if err != nil {
				return "", err
			}
			return *cmp.Or(m.ClusterID, new("")), nil
		},
		ReadSerial: func(ctx context.Context) (int64, error) {
			return apply.ReadSerial(ctx, &s.broker)
		},
		WriteSerial: func(ctx context.Context, serial int64) error {
			return apply.WriteSerial(ctx, &s.broker, serial)
		},
		ReadMark: func(ctx context.Context) (string, error) {
			return apply.ReadMark(ctx, &s.broker, s.id)
		},
		WriteMark: func(ctx context.Context, mark string) error {
			return apply.WriteMark(ctx, &s.broker, mark)
		},
	}
}

// followDeclaration applies each declaration of the release once, while the broker runs.
func (s *podSupervisor) followDeclaration(ctx context.Context) {
	record := s.newKeeper()
	var tried, code, logged, named string
	var due time.Time
	var backoff time.Duration
	for ; ctx.Err() == nil; sleep.For(ctx, podRetry) {
		release := s.node.Observer.Last()
		if *s.unready.Load() != nil || release.Replicas == 0 ||
			release.Declared == tried && release.AcceptedReturn == code &&
				time.Now().Before(due) {
			continue
		}
		record.Installation = release.Installation
		secrets, err := s.applyDeclaration(ctx, release, record)
		succeeded := err == nil || errors.Is(err, errMirror) || errors.Is(err, errIncomplete)
		if unmarked := record.Advance(ctx, release, succeeded); unmarked != nil {
			err = cmp.Or(err, unmarked)
		}
		if succeeded && record.AwaitsReturnCode() && named != s.declared.Digest {
			named = s.declared.Digest
			s.warnOfOtherPasswords(ctx, s.declared)
		}
		if err == nil || errors.Is(err, errIncomplete) || release.Declared != tried {
			backoff = 0
		} else {
			backoff = min(2*backoff+time.Second, maxDeclarationBackoff)
		}
		tried = release.Declared
		code = release.AcceptedReturn
		due = time.Now().Add(declarationInterval + time.Duration(secrets)*secretInterval + backoff)
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			s.log.Error("cannot apply the declaration", "error", err)
		}
		logged = fmt.Sprint(err)
		if errors.Is(err, errUnwatched) || errors.Is(err, errMirror) {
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
	if last.WentBack {
		last.WentBack = false
		err = s.removeRevived(ctx, last)
		if err == nil {
			err = record.Commit(ctx, last)
		}
	}
	if err != nil {
		return 0, err
	}
	if release.Declared == "" {
		return 0, s.forgetDeclaration(ctx, record, last)
	}
	d, err := pod.ReadDeclaration(ctx, &s.claims.api, s.claims.set+"-release", release.Declared)
	d.SuperUsers = s.superUsers
	d.OwnsMetrics = s.secret != ""
	isSameRelease := last.Release == release.Declared
	setsAll := release.SetsLogins && last.Withheld
	switch {
	case err != nil && isSameRelease:
		return d.Secrets, fmt.Errorf("%w: %w", errUnwatched, err)
	case err != nil:
		return d.Secrets, err
	case setsAll && d.Missing() != nil:
		return d.Secrets, fmt.Errorf("restore.setDeclaredLogins waits, because %w", d.Missing())
	}
	d, err = d.WithoutMissing(last)
	if err != nil {
		return d.Secrets, err
	}
	var incomplete error
	if d.Missing() != nil {
		incomplete = fmt.Errorf("%w: %w", errIncomplete, d.Missing())
	}
	if isSameRelease && last.Digest == d.Digest && d.FormerSuperUsers(last) == nil &&
		!(release.AcceptsDeletion && last.AwaitsConsent() || setsAll) {
		s.declared = d.WithPasswordsOf(s.declared)
		return d.Secrets, incomplete
	}
	mirror, _ := survey.DescribeMirror(ctx, &s.broker) // "oncelog apply" asks again.
	if mirror.Phase != "" && mirror.Phase != report.MirrorPromoted {
		return d.Secrets, errMirror
	}
	s.applying.Lock()
	defer s.applying.Unlock()
	next, err := s.replaceDeclaration(ctx, d, func() (pod.Applied, error) {
		return s.applyChanges(ctx, d, last, release, record)
	})
	if err != nil {
		return d.Secrets, err
	}
	return d.Secrets, cmp.Or(record.Commit(ctx, next), incomplete)
}

// replaceDeclaration calls change, which applies d and returns its record. The passwords of the
// previous declaration that change ends may be set again, as in a rollback.
func (s *podSupervisor) replaceDeclaration(
	ctx context.Context, d pod.Declaration, change func() (pod.Applied, error),
) (next pod.Applied, _ error) {
	outgoing := s.declared.Logins()
	d = d.WithPasswordsOf(s.declared)
	incoming := d.Logins()
	maps.DeleteFunc(outgoing, func(name, old string) bool { return incoming[name] == old })
	before, err := apply.InForce(ctx, &s.broker, outgoing)
	if err == nil {
		next, err = change()
	}
	if err != nil {
		return next, err
	}
	after, err := apply.InForce(ctx, &s.broker, outgoing)
	if err != nil {
		return next, err
	}
	remains := func(name string) bool { return slices.Contains(after, name) }
	next = s.declared.Forget(next, slices.DeleteFunc(before, remains))
	s.declared = d
	return next, nil
}

// applyChanges returns the record of d.
func (s *podSupervisor) applyChanges(
	ctx context.Context, d pod.Declaration, last pod.Applied, release pod.Release,
	record *pod.Keeper,
) (next pod.Applied, _ error) {
	last, err := s.dropMetrics(ctx, d, last)
	if err != nil {
		return next, err
	}
	watched := d.Watched(last)
	before, err := s.readAccess(ctx, watched)
	if err != nil {
		return next, err
	}
	last = d.Noticing(last, before)
	if release.SetsLogins && last.Withheld {
		last = d.Accepting(last)
	} else if last.Lost {
		last, err = s.assumePasswords(ctx, d, last, before)
		if err != nil {
			return next, err
		}
	}
	isSameRelease := last.Release == release.Declared
	last = d.Unchanged(last)
	if isSameRelease {
		last.Release = release.Declared
	}
	if err := s.warnOfReturned(ctx, d.Returned(last)); err != nil {
		return next, err
	}
	if err := record.Intend(ctx, d.Intending(last, before), last); err != nil {
		return next, err
	}
	runs, failure := s.applyPending(ctx, d, last, before, release.AcceptsDeletion)
	if exit, ok := errors.AsType[*exec.ExitError](failure); ok && exit.ExitCode() == exitUndone {
		return next, failure // The outcome would not show what the run has given.
	}
	after, err := s.readOutcome(ctx, watched)
	if err != nil {
		return next, errors.Join(failure, err)
	}
	next = d.Observed(last, before, after)
	if failure == nil {
		return d.Record(next, release.Declared, runs), nil
	}
	// An operator may end what a failed attempt has left in force, and each further attempt would
	// then bring it back.
	inForce, err := apply.InForce(ctx, &s.broker, d.Logins())
	if err != nil {
		return next, errors.Join(failure, err)
	}
	next = d.Attempted(next, before, inForce)
	if reflect.DeepEqual(next, last) {
		return next, errors.Join(failure, record.Write(ctx, next))
	}
	return next, errors.Join(failure, record.Commit(ctx, next))
}

// assumePasswords returns a Lost record that sets no password which an operator may have replaced.
// A Resumed one fails instead, because a password may be meant to end the one in force.
func (s *podSupervisor) assumePasswords(
	ctx context.Context, d pod.Declaration, last pod.Applied, existing pod.Access,
) (pod.Applied, error) {
	const advice = `run "oncelog user passwd" or "user add", or set restore.setDeclaredLogins`
	unknown := d.Unknown(last)
	if len(unknown) == 0 {
		return last, nil
	}
	inForce, err := apply.InForce(ctx, &s.broker, unknown)
	if err != nil {
		return last, err
	}
	for _, name := range existing.Users {
		if last.Resumed && unknown[name] != "" && !slices.Contains(inForce, name) {
			return last, fmt.Errorf("nothing is applied, because %s has another password, and "+
				"pod 0 cannot tell which is newer: %s", name, advice)
		}
	}
	s.log.Warn("no declared password is set, because pod 0's record does not match this "+
		"cluster, and an operator may have replaced one", "advice", advice)
	return d.AssumePasswords(last), nil
}

func (s *podSupervisor) warnOfReturned(ctx context.Context, logins map[string]string) error {
	inForce, err := apply.InForce(ctx, &s.broker, logins)
	for _, name := range slices.Sorted(maps.Keys(logins)) {
		if err == nil && !slices.Contains(inForce, name) {
			s.log.Warn("a password of an earlier declaration is not set again, because an "+
				"operator may have ended it", "user", name,
				"advice", `run "oncelog user passwd" or "user add"`)
		}
	}
	return err
}

// forgetDeclaration leaves only the passwords in the record once a release declares nothing.
func (s *podSupervisor) forgetDeclaration(
	ctx context.Context, record *pod.Keeper, last pod.Applied,
) error {
	var none pod.Declaration
	emptied := pod.Applied{
		Salt: last.Salt, Earlier: none.Unchanged(last).Earlier, Granted: last.Granted,
		Lost: last.Lost, Withheld: last.Withheld, Resumed: last.Lost,
		Returning: last.Returning, Versions: last.Versions, Removed: last.Removed,
		Replaced: last.Replaced,
	}
	if reflect.DeepEqual(last, emptied) {
		return nil
	}
	next, err := s.replaceDeclaration(ctx, none, func() (pod.Applied, error) {
		dropped, err := s.dropMetrics(ctx, none, last)
		emptied.Granted = dropped.Granted
		emptied.Removed = dropped.Removed
		emptied.Versions = dropped.Versions
		return emptied, err
	})
	if err != nil {
		return err
	}
	if len(next.Removed) > len(last.Removed) {
		return record.Commit(ctx, next)
	}
	return record.Write(ctx, next)
}

// dropMetrics removes the login of a ServiceMonitor that has been turned off.
func (s *podSupervisor) dropMetrics(
	ctx context.Context, d pod.Declaration, last pod.Applied,
) (pod.Applied, error) {
	if !d.DropsMetrics(last) {
		return last, nil
	}
	existing, err := s.readAccess(ctx, nil)
	if err != nil || !slices.Contains(existing.Users, pod.MetricsUser) {
		return last, err
	}
	args := []string{"user", "remove", pod.MetricsUser, "--yes"}
	cmd, err := s.command(append(args, s.flags.configFlags.args()...))
	if err != nil {
		return last, err
	}
	return last.WithoutMetrics(existing), runUntil(ctx, cmd)
}
