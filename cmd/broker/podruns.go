package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"oncelog/internal/admin/apply"
	"oncelog/internal/declare"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
)

const aclsPerDeletion = 1000

// applyPending returns pod.Applied.Runs.
func (s *podSupervisor) applyPending(
	ctx context.Context, d pod.Declaration, last pod.Applied, existing pod.Access, consent bool,
) (leftOut map[string][]pod.Setting, _ error) {
	leftOut = map[string][]pod.Setting{}
	for _, run := range d.Runs {
		leftOut[run.ID] = nil
		if !consent {
			leftOut[run.ID] = last.Runs[run.ID]
		} else if named := last.Runs[run.ID]; len(named) > 0 {
			now, err := s.findLeftOut(ctx, run, d.Env)
			if err != nil {
				return nil, err
			}
			if uncovered := run.Uncovered(named, now); len(uncovered) > 0 {
				s.log.Warn("the consent applies nothing, because a setting would be removed or "+
					"has changed since", "topic", uncovered[0].Topic, "setting", uncovered[0].Key,
					"advice", "give the consent together with a change of declare")
				now = nil
			}
			last.Runs[run.ID] = now
		}
	}
	flags := []string{"--yes"}
	if !consent { // A retention may have been raised by hand, or by a restore.
		flags = append(flags, "--keep-records")
	}
	runs := d.Pending(last, existing, consent)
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
	run = run.Only("topics", "settings") // A password that an operator has replaced may be refused.
	if run.File == nil {
		return nil, nil
	}
	changes, err := s.dryRun(ctx, run, passwords)
	if err != nil {
		return nil, err
	}
	for _, c := range changes {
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

func (s *podSupervisor) dryRun(
	ctx context.Context, run pod.Run, passwords []string,
) ([]declare.Change, error) {
	var out bytes.Buffer
	if err := s.runApply(ctx, run, passwords, &out, "--dry-run", "--json"); err != nil {
		return nil, err
	}
	var result applyResult
	err := json.Unmarshal(out.Bytes(), &result)
	return result.Changes, err
}

func (s *podSupervisor) readAccess(ctx context.Context, watched []string) (a pod.Access, _ error) {
	admin, err := s.broker.connect(ctx)
	if err != nil {
		return a, err
	}
	a.Users, a.ACLs, err = apply.UsersAndACLs(ctx, *admin)
	if err != nil {
		s.broker.close()
		return a, err
	}
	a.Versions, err = apply.Versions(ctx, &s.broker, watched)
	return a, err
}

// readOutcome is like readAccess, but outlasts the election of a controller. Without its result, an
// attempt counts as interrupted.
func (s *podSupervisor) readOutcome(ctx context.Context, watched []string) (pod.Access, error) {
	for deadline := time.Now().Add(outcomeTime); ; sleep.For(ctx, podRetry) {
		a, err := s.readAccess(ctx, watched)
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return a, err
		}
	}
}

// warnOfOtherPasswords names the users to check after a return, because no command shows them.
func (s *podSupervisor) warnOfOtherPasswords(ctx context.Context, d pod.Declaration) {
	inForce, _ := apply.InForce(ctx, &s.broker, d.Logins()) // After an error, all are named.
	for _, name := range d.Watched(pod.Applied{}) {
		if !slices.Contains(inForce, name) {
			s.log.Warn("a user is not known to have the declared password, and may have one that "+
				"had ended", "user", name,
				"advice", `run "oncelog user passwd", or set restore.setDeclaredLogins`)
		}
	}
}

// removeRevived removes the users and grants again that have returned with an earlier state of the
// cluster. The present release may no longer prune them.
func (s *podSupervisor) removeRevived(ctx context.Context, last pod.Applied) error {
	now, err := s.readAccess(ctx, nil)
	if err == nil {
		now, err = s.readAccess(ctx, now.Users)
	}
	if err != nil {
		return err
	}
	admin, err := s.broker.connect(ctx)
	if err != nil {
		return err
	}
	revived := last.Revived(now)
	s.log.Warn("the cluster has gone back in time, so check the users and rights that were "+
		"changed by hand, or that are no longer declared", "removing", revived.Users,
		"grants", len(revived.ACLs))
	for _, name := range revived.Users {
		if err := admin.DeleteUser(ctx, name); err != nil {
			return err
		}
	}
	for acls := range slices.Chunk(revived.ACLs, aclsPerDeletion) {
		if err := admin.DeleteACLs(ctx, acls); err != nil {
			return err
		}
	}
	return nil
}

// runApply never deletes a topic, or fails because one has grown. Helm drops or renames some keys
// of its values, and a rollback brings back earlier ones.
func (s *podSupervisor) runApply(
	ctx context.Context, run pod.Run, passwords []string, stdout io.Writer, flags ...string,
) error {
	args := append([]string{"apply", "-", "--keep-topics"}, flags...)
	if run.Prune {
		args = append(args, "--prune")
	}
	if run.Since != nil {
		file := s.applied + "-rights"
		if err := os.WriteFile(file, run.Since, 0o600); err != nil {
			return err
		}
		defer os.Remove(file)
		args = append(args, "--since", file)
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
