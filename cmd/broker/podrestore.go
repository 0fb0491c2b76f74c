package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/pod"
	"oncelog/internal/prose"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// settingsFlag matches the flags that would make a restore plan for another node than the pod's.
var settingsFlag = regexp.MustCompile(`^--?(set|override|config)(=|$)`)

const withLastDay = "with today's date in restore.acceptUntil"

// podAdminVariable gives the command restore the password of existingSecret, for a comparison.
const podAdminVariable = "POD_ADMIN_PASSWORD"

// defineConsents defines the flags that accept what a restore would refuse. The values of a chart
// outlast a restore, so the result withdraws the consents after their last day.
func (pd *podNode) defineConsents(fs *flag.FlagSet) (end func(now time.Time)) {
	fs.BoolVar(&pd.acceptsLogins, "accept-old-logins", false,
		"restore a backup although passwords, tokens or rights in it have ended since")
	fs.BoolVar(&pd.acceptsExpiry, "accept-expiry", false,
		"restore a backup although retention will delete records of it")
	lastDay := fs.String("accept-until", "", "the last `DAY` in UTC on which a pod starts with "+
		"--accept-old-logins and --accept-expiry")
	return func(now time.Time) {
		if !pod.Lasts(*lastDay, now) {
			pd.acceptsLogins = false
			pd.acceptsExpiry = false
		}
	}
}

// restore makes a member beside the data directory. The commit point is the rename of its
// directory, so that an interrupted attempt leaves the pod empty.
func (pd *podNode) restore(ctx context.Context, n *setup.Node, password string) error {
	if i := slices.IndexFunc(pd.restoreArgs, settingsFlag.MatchString); i >= 0 {
		name, _, _ := strings.Cut(pd.restoreArgs[i], "=")
		return fmt.Errorf("restore.flags has %s, whose settings the node would not get: move "+
			"them to the value settings", name)
	}
	if n.Policy == nil && n.CheckInvite() != nil { // A restore would leave the node to those.
		return errors.New("for a restore, remove the settings for an authorizer, TLS or SASL; " +
			"the pods are secured without them")
	}
	if pd.secret == "" {
		pd.givenAdmin = password
	}
	home := filepath.Clean(n.Config.MetadataHome())
	staging := besideData(n, "restoring")
	own := []string{"log.dirs=" + staging, "node.id=0"}
	s := pd.source
	s.Set = slices.Concat(s.Set, own)
	args := slices.Concat([]string{"restore"}, pd.restoreArgs,
		(&configFlags{file: s.File, set: s.Set}).args())
	if n.Config.String(shared.BucketURL) == "" { // Only the values give a pod its bucket.
		args = slices.Insert(args, 1, "--no-bucket")
	}
	_, err := os.Stat(filepath.Join(staging, bucket.JournalFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = os.RemoveAll(staging)
	}
	if err == nil { // The values may name another backup than the interrupted attempt had.
		err = pd.checkBackup(ctx, args)
	}
	if err == nil {
		err = pd.download(ctx, args, staging)
	}
	if err == nil {
		password, err = pd.renewAdminPassword(ctx, password)
	}
	if err == nil {
		err = pd.becomeMember(ctx, s, password)
	}
	if err != nil {
		return err
	}
	if err := os.Remove(home); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(staging, home); err != nil {
		return err
	}
	return vfs.OS.SyncDir(filepath.Dir(home))
}

// renewAdminPassword returns the password for the restored admin. The pods' own secret outlasts a
// cluster, in which an operator may have replaced its password, so that secret gets a new one.
// The same holds for the password for metrics.
func (pd *podNode) renewAdminPassword(ctx context.Context, password string) (string, error) {
	if pd.secret == "" {
		return password, nil
	}
	password = rand.Text()
	err := pd.await(ctx, "the secret to take a new password for admin", func() error {
		_, err := pod.FillSecret(ctx, &pd.claims.api, pd.secret, nil,
			pod.Values{pod.AdminKey: []byte(password), pod.MetricsLoginKey: []byte(rand.Text())})
		return err
	})
	if err == nil {
		pd.log.Info("admin has a new password", "secret", pd.secret, "key", pod.AdminKey)
	}
	return password, err
}

// checkBackup refuses a restore before its download.
func (pd *podNode) checkBackup(ctx context.Context, args []string) error {
	r, err := pd.runRestore(ctx, append(slices.Clip(args), "--dry-run"))
	if err == nil {
		err = pd.checkLatest(ctx, r)
	}
	if err != nil {
		return err
	}
	if len(r.Revived)+len(r.RevivedTokens)+len(r.RevivedRights) > 0 { // The messages abridge them.
		pd.log.Warn("the backup has logins or rights that have ended since", "passwords", r.Revived,
			"tokens", r.RevivedTokens, "rights", r.RevivedRights)
	}
	return pd.checkRestored(r)
}

// download restores the backup into staging. It judges the result as it did the plan.
func (pd *podNode) download(ctx context.Context, args []string, staging string) error {
	pd.log.Info("restoring a backup, because all pods are empty")
	r, err := pd.runRestore(ctx, args)
	if err != nil {
		return err
	}
	files, _ := os.ReadDir(staging) // A dry run leaves it absent or unfinished.
	isJournal := func(f fs.DirEntry) bool { return f.Name() == bucket.JournalFile }
	if len(files) == 0 || slices.ContainsFunc(files, isJournal) {
		return fmt.Errorf("the backup of %s has %s, but nothing was restored and no cluster was "+
			"formed: remove --dry-run from restore.flags", bucket.FormatTime(r.Point),
			prose.Count(r.Topics, "topic"))
	}
	if err := pd.checkRestored(r); err != nil {
		return err
	}
	pd.log.Info("restored a backup", "time", bucket.FormatTime(r.Point), "topics", r.Topics,
		"groups", r.Groups, "users", r.Users, "abortedTransactions", r.Aborted,
		"keptAuthority", r.KeptAuthority)
	var notes strings.Builder
	printRestoreNotes(&notes, r)
	printLines(&notes, "", r.Warnings)
	for line := range strings.Lines(notes.String()) {
		pd.log.Warn("the restore has a note", "text", strings.TrimSpace(line))
	}
	return nil
}

// checkRestored refuses a result that asks for a step before the start, which nobody attends here.
func (pd *podNode) checkRestored(r *bucket.Restored) error {
	accepted := slices.Contains(pd.acceptedHistories(), r.History)
	switch {
	case len(r.LaterTiers) > 0 && !accepted && r.Topics == 0:
		return fmt.Errorf("the backup lacks topics that were tiered since (%s): add --tiers to "+
			"restore.flags, or add %s to restore.despite", prose.Abridge(r.LaterTiers), r.History)
	case len(r.LaterTiers) > 0 && !accepted:
		return fmt.Errorf("the backup has %s, but lacks topics that were tiered since (%s): add "+
			"%s to restore.despite to go on without those; --tiers would restore them, but "+
			"nothing outside tiers", prose.Count(r.Topics, "topic"), prose.Abridge(r.LaterTiers),
			r.History)
	case r.LaterTiersUnknown && !accepted:
		return fmt.Errorf("the last catalog cannot be read, so the backup may lack topics that "+
			"were tiered since: repair the bucket, or add %s to restore.despite", r.History)
	case r.PassesBackup && !accepted:
		return fmt.Errorf("--tiers leaves out the groups and all records outside tiers, which a "+
			"backup has: remove it from restore.flags, or add %s to restore.despite to go on "+
			"without those", r.History)
	case len(r.Shorter) > 0:
		return fmt.Errorf("the node would forget idle groups and producers sooner than the old "+
			"cluster did: add %s to the settings", prose.Abridge(r.Shorter))
	case revived(r) != nil && !pd.acceptsLogins:
		return fmt.Errorf("what had ended would count again: %s. Set restore.acceptOldLogins "+
			withLastDay+", and end it again after the start", strings.Join(revived(r), "; "))
	case isDueToExpire(r) && !pd.acceptsExpiry:
		return fmt.Errorf("retention would delete old records of %s soon after the start: add "+
			"--topic-set=retention.ms=-1 to restore.flags, or set restore.acceptExpiry "+
			withLastDay,
			prose.Abridge(r.Expired))
	}
	return nil
}

// revived names all that restore.acceptOldLogins would accept.
func revived(r *bucket.Restored) (list []string) {
	add := func(what string, names []string) {
		if len(names) > 0 {
			list = append(list, what+" "+prose.Abridge(names))
		}
	}
	add("the passwords of", r.Revived)
	add("the tokens", r.RevivedTokens)
	add("rights of", r.RevivedRights)
	if r.OtherAdmin {
		list = append(list, "perhaps the password of admin in existingSecret, which is not the "+
			"one that the cluster had last")
	}
	if r.LoginsUnknown {
		list = append(list, "any login or right that has ended in a later history, in a cluster "+
			"without a bucket, in a damaged catalog, or after a backup of v0.5.0")
	}
	return list
}

// acceptedHistories returns the histories whose later records the user has given up.
func (pd *podNode) acceptedHistories() []string { return strings.Split(pd.despite, ",") }

// checkLatest refuses a restore if the node's own bucket has another history that may continue it.
//
// The values may still be those of an earlier restore, whose cluster has been lost since. The times
// of another bucket prove nothing, because its cluster may still run.
func (pd *podNode) checkLatest(ctx context.Context, r *bucket.Restored) error {
	n, err := pd.source.load(nil)
	if err != nil {
		return err
	}
	if n.Config.String(shared.BucketURL) == "" { // An earlier cluster has left no history.
		earlier, err := pod.HasHadCluster(ctx, &pd.claims.api, pd.claims.set+appliedSuffix)
		r.LoginsUnknown = r.LoginsUnknown || earlier
		return err
	}
	backups, err := pd.listBackups(ctx)
	if err != nil {
		return fmt.Errorf("the backups in bucket.url cannot be listed: %w", err)
	}
	return pd.checkHistories(backups, r, n.Config.String(shared.BucketURL))
}

// checkHistories is checkLatest for the backups of the bucket at ownURL. It sets r.LoginsUnknown
// for a history that is passed over, in which the restore may not see which logins have ended.
func (pd *podNode) checkHistories(backups []listedBackup, r *bucket.Restored, ownURL string) error {
	later := laterHistories(backups, r.History)
	how := "add --history to restore.flags"
	if len(pd.restoreArgs) > 0 && pd.restoreArgs[0] != ownURL {
		how = "remove restore.url and " + how
		// The other bucket may be an old copy of this one.
		isRestored := func(b listedBackup) bool { return b.History == r.History }
		if slices.ContainsFunc(backups, isRestored) {
			later = append(later, r.History)
		}
	}
	unaccepted := slices.DeleteFunc(slices.Clone(later),
		func(name string) bool { return slices.Contains(pd.acceptedHistories(), name) })
	if len(unaccepted) > 0 {
		return fmt.Errorf("histories in bucket.url may have later records: to restore one, %s; or "+
			"add %s to restore.despite", how, strings.Join(unaccepted, ","))
	}
	r.LoginsUnknown = r.LoginsUnknown || len(later) > 0
	return nil
}

// listBackups returns those of the node's own bucket, and a row without a time for each history
// whose tiers are in no backup. The command logs why it fails.
func (pd *podNode) listBackups(ctx context.Context) (backups []listedBackup, _ error) {
	flags := configFlags{file: pd.source.File, set: pd.source.Set}
	args := []string{"backup", "list", "--limit=0", "--bare", "--json"}
	cmd, err := pd.command(append(args, flags.args()...))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	cmd.Stdout = &out
	if err := runUntil(ctx, cmd); err != nil {
		return nil, err
	}
	err = json.Unmarshal(out.Bytes(), &backups)
	return backups, err
}

// laterHistories returns the histories that have not ended before the chosen one began. The
// original of a restored cluster may have the newest backup.
func laterHistories(backups []listedBackup, chosen string) (names []string) {
	var began time.Time
	for _, b := range backups {
		if b.History == chosen && !b.Time.IsZero() && (began.IsZero() || b.Time.Before(began)) {
			began = b.Time
		}
	}
	for _, b := range backups {
		mayBeLater := b.Time.After(began) || b.Time.IsZero() // It may have only tiers.
		if b.History != chosen && mayBeLater {
			names = append(names, b.History)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// runRestore runs the command, which logs why it fails.
func (pd *podNode) runRestore(ctx context.Context, args []string) (*bucket.Restored, error) {
	cmd, err := pd.command(append(slices.Clip(args), "--json"))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Env = append(cmd.Environ(), podAdminVariable+"="+pd.givenAdmin)
	if err := runUntil(ctx, cmd); err != nil {
		return nil, fmt.Errorf("the restore has failed (%w), and no cluster was formed", err)
	}
	r := new(bucket.Restored)
	return r, json.Unmarshal(out.Bytes(), r)
}

// becomeMember secures the restored node of s with the secret's password, also if its cluster was
// open.
func (pd *podNode) becomeMember(ctx context.Context, s source, password string) error {
	n, err := s.load(&setup.Change{Policy: setup.Policy{Hosts: pd.names}})
	if err == nil {
		err = n.Save()
	}
	if err == nil {
		err = n.SetAdminPassword(ctx, stoppedStore(n), password)
	}
	if err == nil {
		err = n.Prepare(ctx, stoppedStore(n), pd.log)
	}
	if err == nil {
		_, err = n.BecomeMember(pd.host(pd.id))
	}
	return err
}
