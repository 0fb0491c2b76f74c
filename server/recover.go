package server

import (
	"context"
	"errors"

	"oncelog/cluster"
	"oncelog/internal/loglevel"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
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
	}, confirm)
	if err != nil || refusal.Check(o.FS, o.Config.MetadataHome()) == nil {
		return err
	}
	// The node was refused for a history that is now the cluster's.
	return errors.Join(o.FS.Remove(e.refusalFile()), o.FS.SyncDir(o.Config.MetadataHome()))
}
