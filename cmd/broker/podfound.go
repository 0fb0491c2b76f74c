package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/pod"
	"oncelog/internal/prose"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// found makes the empty pod 0 the first node of a cluster.
func (pd *podNode) found(ctx context.Context, n *setup.Node) error {
	password, err := pd.secretValue(ctx, pod.AdminKey, rand.Text())
	if err != nil {
		return err
	}
	if pd.restores {
		if err := pd.restore(ctx, n, password); err != nil {
			return fmt.Errorf("%w; after a change of the values, delete this pod", err)
		}
		return nil
	}
	var authority []byte
	key, err := config.ReadText(filepath.Join(pd.dir, "ca.key"))
	if err == nil {
		var cert string
		cert, err = config.ReadText(filepath.Join(pd.dir, pod.AuthorityKey))
		authority = []byte(key + "\n" + cert)
	} else if errors.Is(err, fs.ErrNotExist) && (pd.secret != "" || pd.certDir != "") {
		err = nil // The node makes an authority, also as a reserve for a certificate of the user.
	}
	if err != nil {
		return err
	}
	return n.Found(pd.joinOptions(), authority, password)
}

// restore makes a member beside the data directory. The commit point is the rename of its
// directory, so that an interrupted attempt leaves the pod empty.
func (pd *podNode) restore(ctx context.Context, n *setup.Node, password string) error {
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
		pd.log.Info("restoring a backup")
		err = pd.runRestore(ctx, args, nil)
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

// checkBackup refuses a restore that asks for a step before the start, which nobody attends here.
func (pd *podNode) checkBackup(ctx context.Context, args []string) error {
	var out bytes.Buffer
	var r bucket.Restored
	err := pd.runRestore(ctx, append(slices.Clip(args), "--dry-run", "--json"), &out)
	if err == nil {
		err = json.Unmarshal(out.Bytes(), &r)
	}
	if err == nil {
		err = pd.checkLatest(ctx, &r)
	}
	switch {
	case err != nil:
		return err
	case len(r.LaterTiers) > 0 && !slices.Contains(pd.acceptedHistories(), r.History):
		return fmt.Errorf("the backup lacks topics that were tiered since (%s): add --tiers to "+
			"restore.flags, or add %s to restore.despite", prose.Abridge(r.LaterTiers), r.History)
	case r.PassesBackup && !slices.Contains(pd.acceptedHistories(), r.History):
		return fmt.Errorf("--tiers leaves out the groups and the other records of a backup: "+
			"remove it from restore.flags, or add %s to restore.despite", r.History)
	case len(r.Shorter) > 0:
		return fmt.Errorf("the node would forget idle groups and producers sooner than the old "+
			"cluster did: add %s to the settings", prose.Abridge(r.Shorter))
	case len(r.Revived)+len(r.RevivedTokens) > 0 && !pd.acceptsLogins:
		return fmt.Errorf("passwords or tokens that had ended would work again (%s): set "+
			"restore.acceptOldLogins, and end them again after the start",
			prose.Abridge(slices.Concat(r.Revived, r.RevivedTokens)))
	case len(r.RevivedRights) > 0 && !pd.acceptsLogins:
		return fmt.Errorf("rights that had ended would count again (%s): set "+
			"restore.acceptOldLogins, and revoke them again after the start",
			prose.Abridge(r.RevivedRights))
	case r.LoginsUnknown && !pd.acceptsLogins:
		return errors.New("the bucket has a damaged catalog or a later history without a backup, " +
			"so passwords or tokens that have ended may work again: set restore.acceptOldLogins, " +
			"and review the users after the start")
	case isDueToExpire(&r) && !pd.acceptsExpiry:
		return fmt.Errorf("retention would delete old records of %s soon after the start: add "+
			"--topic-set=retention.ms=-1 to restore.flags, or set restore.acceptExpiry",
			prose.Abridge(r.Expired))
	}
	return nil
}

// acceptedHistories returns the histories whose later records the user has given up.
func (pd *podNode) acceptedHistories() []string { return strings.Split(pd.despite, ",") }

// checkLatest refuses a restore if the node's own bucket has another history that may continue it.
//
// The values may still be those of an earlier restore, whose cluster has been lost since. The times
// of another bucket prove nothing, because its cluster may still run.
func (pd *podNode) checkLatest(ctx context.Context, r *bucket.Restored) error {
	n, err := pd.source.load(nil)
	if err != nil || n.Config.String(shared.BucketURL) == "" {
		return err
	}
	backups, err := pd.listBackups(ctx)
	if err != nil {
		return fmt.Errorf("the backups in bucket.url cannot be listed: %w", err)
	}
	others := laterHistories(backups, r.History, pd.acceptedHistories())
	if others == nil {
		return nil
	}
	return fmt.Errorf("other histories in bucket.url may have later records: restore one with "+
		"--history in restore.flags, or add %s to restore.despite", strings.Join(others, ","))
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

// laterHistories returns the histories that have not ended before the chosen one began, apart from
// those that the user has accepted. The original of a restored cluster may have the newest backup.
func laterHistories(backups []listedBackup, chosen string, accepted []string) (names []string) {
	var began time.Time
	for _, b := range backups {
		if b.History == chosen && !b.Time.IsZero() && (began.IsZero() || b.Time.Before(began)) {
			began = b.Time
		}
	}
	for _, b := range backups {
		mayBeLater := b.Time.After(began) || b.Time.IsZero() // It may have only tiers.
		if b.History != chosen && mayBeLater && !slices.Contains(accepted, b.History) {
			names = append(names, b.History)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// runRestore runs the command. Its output goes to the log if out is nil.
func (pd *podNode) runRestore(ctx context.Context, args []string, out *bytes.Buffer) error {
	cmd, err := pd.command(args)
	if err != nil {
		return err
	}
	if out != nil {
		cmd.Stdout = out
	}
	if err := runUntil(ctx, cmd); err != nil {
		return fmt.Errorf("the restore has failed (%w), and no cluster was formed", err)
	}
	return nil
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
