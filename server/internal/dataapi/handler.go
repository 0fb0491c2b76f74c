package dataapi

import (
	"oncelog/budget"
	"oncelog/internal/fetch"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/txnapi"
)

// A Handler serves the APIs that read and write local replicas.
type Handler struct {
	*handler.Node
	Replicas *partition.LogDirs
	Sessions *fetch.Sessions
	Verifier *txnapi.Verifier
	Budget   *budget.Keeper
	Metrics  *Metrics

	streams streams
}

// A LogDirs describes log directories and moves replicas between them.
type LogDirs struct {
	*handler.Node
	Replicas *partition.LogDirs
	Mover    *Mover
	FS       vfs.FS
}
