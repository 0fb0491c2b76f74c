package server

import (
	"oncelog/server/internal/upkeep"
)

// A Process is the program that runs a server. With it, the node follows the settings that its
// cluster has for all nodes, and a command can restart it.
type Process = upkeep.Process

// ErrNewSettings is the error of a Start after which the caller must load the settings again, and
// start another server. It needs Options.Process.
var ErrNewSettings = upkeep.ErrNewSettings

func (s *Server) newUpkeep() *upkeep.Service {
	return upkeep.New(upkeep.Options{
		Node: s.node, Static: s.opts.Config, FS: s.opts.FS, Control: s.operations.Client(),
		Process: s.opts.Process, Version: s.opts.Version, Ready: s.ready.Load,
		Secured: s.isClosed(), BucketDir: s.bucketDir,
	})
}

// isClosed reports whether "oncelog secure" has set the node up, and every client must log in.
func (e *env) isClosed() bool {
	return e.opts.Credentials.Store != nil && !e.opts.KeepOpen && e.opts.Observe == nil
}

// settingsStep needs a current image, and precedes every step that could delete a record.
func (s *Server) settingsStep() step {
	return s.background("shared settings", s.upkeep.CatchUp, s.upkeep.Follow)
}
