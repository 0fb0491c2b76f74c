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
	return RecoverWithout(ctx, o, nil, cluster.InPlace, confirm)
}

// RecoverWithout is like Recover, with cluster.Options.Lost and Origin.
func RecoverWithout(
	ctx context.Context, o Options, lost []int32, origin cluster.Origin,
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
		Logger: e.loggers.Logger(loglevel.Metadata), Membership: m.membership(), Lost: lost,
		Origin: origin,
	}, confirm)
	if err != nil || refusal.Check(o.FS, o.Config.MetadataHome()) == nil {
		return err
	}
	// The node was refused for a history that is now the cluster's.
	return errors.Join(o.FS.Remove(e.refusalFile()), o.FS.SyncDir(o.Config.MetadataHome()))
}
