package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/objstore/s3"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/server"
)

// A nodeRestore is one run of "restore" without --topic.
type nodeRestore struct {
	*process
	flags    *restoreFlags
	security *restoredSecurity
	shared   map[string]string // the new node's settings for its cluster
	adopts   bool              // those have the bucket
	waits    bool              // the output asks for something before the node starts
}

func (p *process) restoreNode(ctx context.Context, f *restoreFlags) error {
	if f.config.Clustered() || f.config.ControllerOnly() {
		return errors.New("these settings are those of a cluster's node: restore " +
			`into a single node, and add others with "invite" and "join"`)
	}
	backup, err := f.findSource(ctx)
	if err != nil {
		return err
	}
	r := &nodeRestore{process: p, flags: f}
	r.security = &restoredSecurity{ctx: ctx, flags: f, backup: backup, source: f.source}
	r.security.adminPassword = p.getenv(podAdminVariable)
	r.security.recoveryKey, err = readRecoveryKey(f.recoveryKey)
	if err == nil {
		err = r.takeSettings()
	}
	if err != nil {
		return err
	}
	if err := r.checkEncryption(ctx); err != nil {
		return err
	}
	if f.keepTiered && !f.own {
		return errors.New("--keep-tiered needs this bucket as remote.log.storage.url of the node")
	}
	if p.isInstalled(f.source) {
		return r.restoreService(ctx)
	}
	return r.restore(ctx, f.config, f.dryRun)
}

// takeSettings gives the node the settings that the old cluster had for all its nodes. Their bucket
// is the one that is being read, because the old one may be gone.
func (r *nodeRestore) takeSettings() error {
	f := r.flags
	if im := r.security.readState(r.security.backup.Key).image; im != nil {
		r.shared = im.SharedSettings()
	}
	r.shared = shared.WithRetentionStart(r.shared, time.Now())
	n, err := f.source.loadWithShared(nil)
	if err != nil {
		return err
	}
	r.adopts = r.shared[shared.BucketURL] != "" && !f.noBucket &&
		!n.Config.IsGiven(shared.BucketURL)
	if r.adopts {
		r.shared[shared.BucketURL] = s3.WithEndpoint(f.url)
		f.own = true
	} else {
		delete(r.shared, shared.BucketURL)
	}
	if !r.adopts && n.Config.String(shared.BucketURL) == "" {
		delete(r.shared, shared.Tiering)
		delete(r.shared, intervalSetting)
	}
	// The next start would lack a key file that only this command line names.
	if name := n.Config.String(shared.KeyFile); r.adopts && name != "" &&
		slices.Contains(f.set, shared.KeyFile+"="+name) {
		f.secrets.Keys, err = config.ReadText(name)
	}
	if err == nil {
		n, err = f.source.loadWithShared(r.shared)
	}
	if err == nil {
		f.config = n.Config
	}
	return err
}

// checkEncryption refuses to make the node write in clear to a bucket that has been encrypted since
// the backup.
func (r *nodeRestore) checkEncryption(ctx context.Context) error {
	f := r.flags
	if !f.own || f.keyID != "" {
		return nil
	}
	history := bucket.Selection{History: r.security.backup.History().Name()}
	last, err := history.FindLatest(ctx, f.store)
	if err != nil || objstore.KeyID(last.Key) == "" {
		return err
	}
	return errors.New("the bucket has been encrypted since that backup, and the node would write " +
		"to it in clear: pass --key-file, or --no-bucket")
}

// restoreService replaces the node of the installed service, if that has never been used.
func (r *nodeRestore) restoreService(ctx context.Context) error {
	f := r.flags
	n, err := f.source.load(nil)
	if err != nil {
		return err
	}
	var stored []string
	if r.adopts {
		stored = append(stored, shared.KeyFile) // see takeSettings
	}
	if err := r.checkServiceHas(f.source, stored...); err != nil {
		return err
	}
	if err := r.checkServiceLogin(n.DataDir()); err != nil {
		return err
	}
	r.security.replaced = cmp.Or(n.Policy, policyAside(n))
	replaces := !bucket.IsInterrupted(vfs.OS, f.config) && (n.Used() || n.Policy != nil)
	if replaces {
		if err := checkNoPartitions(n); err != nil {
			return err
		}
		// The service stops only for a backup that can be restored.
		err := asOwner(n.DataDir(), func() error { return r.rehearse(ctx) })
		if err != nil || f.dryRun {
			return err
		}
	}
	if f.dryRun {
		return r.restore(ctx, f.config, true)
	}
	undo, err := r.stopService(n)
	if err != nil {
		return err
	}
	if replaces {
		if err := checkNeverUsed(n); err != nil {
			undo()
			return err
		}
	}
	err = asOwner(n.DataDir(), func() (err error) {
		if replaces {
			n.SetAside, err = n.MakeEmpty()
			r.noteSetAside(n)
		}
		if err != nil {
			return err
		}
		return r.restore(ctx, f.config, false)
	})
	if err != nil {
		return fmt.Errorf("%w; the service stays stopped", err)
	}
	if f.noStart {
		return nil
	}
	if r.waits {
		r.notef(`The service stays stopped. After the steps above, run "systemctl start oncelog".`)
		return nil
	}
	return r.startService(n)
}

// checkServiceLogin refuses a login that only this command has, if the service needs the bucket.
func (r *nodeRestore) checkServiceLogin(home string) error {
	f := r.flags
	u, _ := objstore.ParseURL(f.url) // The store was opened with it.
	if !f.own || u.Dir != "" || u.Instance || f.secrets.Login.ID != "" {
		return nil
	}
	service := &process{env: readUnit().variables}
	_, err := os.Stat(filepath.Join(home, ".aws", "credentials"))
	if err == nil ||
		service.getenv("AWS_ACCESS_KEY_ID")+service.getenv("AWS_SHARED_CREDENTIALS_FILE") != "" {
		return nil
	}
	return errors.New("the service would lack the bucket's login: put it in a file, and " +
		"pass that with --login")
}

// rehearse is a dry run with directories that do not exist. It prints only if that was asked for.
func (r *nodeRestore) rehearse(ctx context.Context) error {
	f := r.flags
	s := f.source
	nowhere := filepath.Join(f.config.LogDirs()[0], ".rehearsal")
	s.Set = append(slices.Clip(s.Set), "log.dirs="+nowhere, "metadata.log.dir="+nowhere)
	n, err := s.loadWithShared(r.shared)
	if err != nil {
		return err
	}
	trial := *r
	trial.security = new(*r.security)
	trial.security.source = s
	if !f.dryRun {
		trial.process = r.quiet()
		trial.stdout = io.Discard
	}
	return trial.restore(ctx, n.Config, true)
}

func (r *nodeRestore) restore(ctx context.Context, cfg *config.Broker, dryRun bool) error {
	f := r.flags
	source := r.security.backup
	bar, _ := r.beginChange("restoring")
	o := bucket.RestoreOptions{
		Config: cfg, MetadataDir: server.MetadataDir(cfg), FS: vfs.OS, Store: f.store,
		Backup: source, Tiers: f.tiers, KeyID: f.keyID, Partial: f.partial, DryRun: dryRun,
		SkipOffsets: int32(f.skipOffsets), TopicConfigs: f.topicConfigs(), Watcher: bar.watcher(),
		Shared: r.shared, Secure: r.plan,
		// v0.5.0 deletes what it no longer needs, whoever shares it.
		KeepTiered: f.keepTiered || f.own && !f.download && !source.IsLegacy(),
	}
	result, err := restorePrivately(ctx, o)
	bar.clear()
	if err != nil {
		return r.explain(ctx, err)
	}
	if !f.tiers {
		var unread error // It must not stop the restore of an intact backup.
		result.LaterTiers, result.GrownTiers, unread = source.LaterTiers(ctx, f.store)
		result.LaterTiersUnknown = unread != nil
	} else if dryRun {
		result.PassesBackup, err = source.HasFullerBackup(ctx, f.store)
	}
	if err != nil {
		return err
	}
	r.security.describe(&result)
	o.Config = f.config
	r.waits = len(result.Shorter) > 0 || r.security.dropsPolicy || lacksSecurity(&result, &o) ||
		isDueToExpire(&result)
	return r.show(f.showJSON, result, func(w io.Writer) {
		r.printRestored(w, &result, &o)
		printLines(w, "", r.security.outcome())
		if r.adopts {
			printLine(w, "The node's own backups go to %s.", r.shared[shared.BucketURL])
		} else if f.config.String(shared.BucketURL) == "" {
			printLine(w, `The node has no bucket. For backups, run "oncelog backup setup".`)
		}
	})
}

// isDueToExpire reports whether retention will delete records that a restore was meant to bring
// back. Unless the backup is old, the old cluster would have deleted them too.
func isDueToExpire(r *bucket.Restored) bool {
	return len(r.Expired) > 0 && time.Since(r.Point) > 24*time.Hour
}

// restorePrivately closes new directories to other users, as the package does with its own.
func restorePrivately(ctx context.Context, o bucket.RestoreOptions) (r bucket.Restored, _ error) {
	if o.DryRun {
		return bucket.Restore(ctx, o)
	}
	made, err := makeNewDirs(o.Config, 0o750)
	if err == nil {
		r, err = bucket.Restore(ctx, o)
	}
	if err != nil {
		removeEmpty(made)
	}
	return r, err
}

// plan implements bucket.RestoreOptions.Secure. It also stores what the node needs for its start.
func (r *nodeRestore) plan(metadata []byte) (func() error, error) {
	secure, err := r.security.plan(metadata)
	return func() error {
		f := r.flags
		home := f.config.MetadataHome()
		err := shared.WriteSettings(vfs.OS, home, r.shared)
		if err == nil && f.own {
			err = shared.WriteSecrets(vfs.OS, home, f.secrets)
		}
		if err != nil || secure == nil {
			return err
		}
		return secure()
	}, err
}

func (r *nodeRestore) explain(ctx context.Context, err error) error {
	f := r.flags
	if errors.Is(err, objstore.ErrMissing) {
		err = cmp.Or(r.security.backup.CheckExpiry(ctx, f.store), err)
	}
	if bucket.DescribesBackup(objstore.DamagedKey(err)) && !f.tiers {
		return bucket.AdviseOnCatalog(ctx, f.store, err)
	}
	if objstore.IsLasting(err) && !f.partial {
		return fmt.Errorf("%w; --partial restores the rest, and lists what is lost", err)
	}
	return explainPermission(err, f.config)
}
