package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/loglevel"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Recover runs [cluster.Recover] on the stopped member that o describes.
func Recover(ctx context.Context, o Options, confirm func(*cluster.Recovery) error) error {
	return RecoverWith(ctx, o, cluster.RecoveryOptions{}, confirm)
}

// RecoverWith is like Recover, with options.
func RecoverWith(
	ctx context.Context, o Options, r cluster.RecoveryOptions,
	confirm func(*cluster.Recovery) error,
) error {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	o.Config = resolve(o.FS, o.Config)
	e := newEnv(o)
	defer e.cancel()
	m := &member{env: e, Node: e.node, frontend: &frontend{env: e}}
	err := cluster.Recover(ctx, cluster.Options{
		NodeID: m.NodeID, Dir: MetadataDir(o.Config), Stores: o.RaftStores, Config: o.Config,
		Logger: e.loggers.Logger(loglevel.Metadata), Membership: m.membership(), Recovery: r,
	}, func(r *cluster.Recovery) error { return confirmForMirror(o, r, confirm) })
	if err != nil || refusal.Check(o.FS, o.Config.MetadataHome()) == nil {
		return err
	}
	// The node was refused for a history that is now the cluster's.
	return errors.Join(o.FS.Remove(e.refusalFile()), o.FS.SyncDir(o.Config.MetadataHome()))
}

// confirmForMirror also needs the operator's consent if the metadata is older than the logs of a
// mirror. The recovery removes the entries by which the next start would notice that.
func confirmForMirror(o Options, r *cluster.Recovery, confirm func(*cluster.Recovery) error) error {
	newer := slices.DeleteFunc(slices.Clone(o.Config.LogDirs()), func(dir string) bool {
		e := logdir.ReadMirrorSerial(o.FS, dir).Entry
		return !r.LacksEntry(e.Index, e.Appended)
	})
	accepts := func(dir string) bool { return logdir.OldCopyAccepted(o.FS, dir) }
	if len(newer) > 0 && !slices.ContainsFunc(o.Config.LogDirs(), accepts) {
		return fmt.Errorf("the mirror's metadata is older than its logs: recover with the newer "+
			"metadata, or create the empty file %s to go on with this copy, which has earlier "+
			"ACLs, passwords and settings, and loses later topics and any promotion since",
			filepath.Join(newer[0], logdir.AcceptOldCopyFile))
	}
	if err := confirm(r); err != nil {
		return err
	}
	for _, dir := range newer {
		s := logdir.ReadMirrorSerial(o.FS, dir)
		s.Entry.Index = math.MaxInt64 // The recovered metadata lacks it too.
		if err := logdir.WriteMirrorSerial(o.FS, dir, s); err != nil {
			return err
		}
	}
	return nil
}
