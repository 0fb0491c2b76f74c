package setup

import (
	"context"
	"path/filepath"
	"time"

	"oncelog/internal/handover"
)

// Sockets keeps a server's listening sockets open for its successor in the same process.
type Sockets = handover.Sockets

// Refuse records why the broker does not restart, for Apply to report.
func (n *Node) Refuse(reason error) {
	_ = n.write(n.refusal(), []byte(reason.Error()), secret) // if this fails, Apply times out
}

func (n *Node) refusal() string {
	if n.exists(policyFile) {
		return n.path(refusalFile)
	}
	return filepath.Join(n.home, refusalFile)
}

// Apply calls restart and waits until the broker has started again. alive reports whether its
// process still exists.
func (n *Node) Apply(ctx context.Context, restart, alive func() error) error {
	last := func() time.Time {
		var r run
		_ = n.readJSON(runningFile, &r) // an open broker has none
		return r.Started
	}
	before := last()
	return n.Restart(ctx, restart, alive, func() bool { return !last().Equal(before) })
}

// ErrUnchanged is the error of a restart that the broker has refused.
var ErrUnchanged = handover.ErrUnchanged

// Restart is like Apply, but waits until done.
func (n *Node) Restart(ctx context.Context, restart, alive func() error, done func() bool) error {
	return handover.Request{
		FS: n.fsys, RefusalFile: n.refusal(), Send: restart, Alive: alive, Done: done,
	}.Await(ctx)
}
