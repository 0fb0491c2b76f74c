package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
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

// followDeclaration applies each declaration of the release once, while the broker runs. record is
// the file with its pod.Applied.
func (s *podSupervisor) followDeclaration(ctx context.Context, record string) {
	var tried, logged string
	var due time.Time
	var backoff time.Duration
	for ; ctx.Err() == nil; sleep.For(ctx, podRetry) {
		release, _ := s.node.Observer.Last()
		if *s.unready.Load() != nil || release.Replicas == 0 ||
			release.Declared == tried && time.Now().Before(due) {
			continue
		}
		secrets, err := s.applyDeclaration(ctx, release.Declared, record)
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
	ctx context.Context, digest, record string,
) (secrets int, _ error) {
	var last pod.Applied
	if data, err := os.ReadFile(record); err != nil || json.Unmarshal(data, &last) != nil {
		last = pod.Applied{} // The declaration is applied again.
	}
	if digest == "" {
		return 0, os.RemoveAll(record)
	}
	d, err := pod.ReadDeclaration(ctx, &s.claims.api, s.claims.set+"-release", digest)
	isSameRelease := last.Release == digest
	switch {
	case err != nil && !errors.Is(err, pod.ErrNoPassword) && isSameRelease:
		return d.Secrets, fmt.Errorf("%w: %w", errUnwatched, err)
	case err != nil:
		return d.Secrets, err
	case isSameRelease && last.Digest == d.Digest:
		return d.Secrets, nil
	}
	runs := d.Runs
	if isSameRelease {
		// A change of a secret must not undo what an operator has changed since the release.
		var users []string
		users, err = s.listUsers(ctx)
		runs = d.NewPasswords(last, users)
	} else {
		// An attempt that fails halfway must not pass for the earlier declaration after a rollback.
		err = os.RemoveAll(record)
	}
	if err != nil {
		return d.Secrets, err
	}
	for _, run := range runs {
		if err := s.runApply(ctx, run, d.Env); err != nil {
			return d.Secrets, err
		}
	}
	if runs != nil {
		s.log.Info("applied the declaration")
	}
	data, _ := json.Marshal(d.Record(digest)) // Every field can be encoded.
	return d.Secrets, vfs.WriteFileAtomic(vfs.OS, record, data)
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

// runApply never deletes a topic, and deletes records only on request. Helm drops or renames some
// keys of its values, and a rollback brings back earlier ones. A retention may also have been
// raised by hand, or by a restore.
func (s *podSupervisor) runApply(ctx context.Context, run pod.Run, passwords []string) error {
	args := []string{"apply", "-", "--yes"}
	if run.Prune {
		args = append(args, "--prune", "--keep-topics")
	}
	if release, _ := s.node.Observer.Last(); !release.AcceptsDeletion {
		args = append(args, "--keep-records")
	}
	cmd, err := s.command(append(args, s.flags.configFlags.args()...))
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd.Env = slices.Concat(cmd.Env, passwords)
	cmd.Stdin = bytes.NewReader(run.File)
	cmd.Stderr = &stderr
	if err := runUntil(ctx, cmd); err != nil {
		return fmt.Errorf("%s (%w)", strings.TrimSpace(stderr.String()), err)
	}
	return nil
}
