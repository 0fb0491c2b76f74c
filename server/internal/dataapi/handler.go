package dataapi

import (
	"context"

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
	// TrimTier raises the start of a tier in the metadata, and waits for the image.
	TrimTier func(ctx context.Context, p *partition.Partition, epoch int32, offset int64) error

	streams streams
}

// A LogDirs describes log directories and moves replicas between them.
type LogDirs struct {
	*handler.Node
	Replicas *partition.LogDirs
	Mover    *Mover
	FS       vfs.FS
}
