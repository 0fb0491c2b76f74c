package server

import (
	"context"

	"oncelog/cluster"
	"oncelog/internal/loglevel"
	"oncelog/internal/vfs"
)

// Recover runs [cluster.Recover] on the stopped member that o describes.
func Recover(ctx context.Context, o Options, confirm func(*cluster.Recovery) error) error {
	return RecoverWithout(ctx, o, nil, confirm)
}

// RecoverWithout is like Recover, with cluster.Options.Lost.
func RecoverWithout(
	ctx context.Context, o Options, lost []int32, confirm func(*cluster.Recovery) error,
) error {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	o.Config = resolve(o.FS, o.Config)
	e := newEnv(o)
	defer e.cancel()
	m := &member{env: e, Node: e.node, frontend: &frontend{env: e}}
	return cluster.Recover(ctx, cluster.Options{
		NodeID: m.NodeID, Dir: MetadataDir(o.Config), Stores: o.RaftStores, Config: o.Config,
		Logger: e.loggers.Logger(loglevel.Metadata), Membership: m.membership(), Lost: lost,
	}, confirm)
}
