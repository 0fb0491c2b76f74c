package cluster

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Raft checks every two to four minutes whether there are enough new entries for a snapshot.
const (
	snapshotInterval  = 2 * time.Minute
	snapshotThreshold = 2048 // entries
	trailingLogs      = 256  // minimum number of entries to keep; the store may keep more
)

// raftConfig returns the settings that single and clustered nodes share.
func raftConfig(logger hclog.Logger) *raft.Config {
	conf := raft.DefaultConfig()
	conf.Logger = logger
	conf.SnapshotInterval = snapshotInterval
	conf.SnapshotThreshold = snapshotThreshold
	conf.TrailingLogs = trailingLogs
	conf.NoLegacyTelemetry = true
	return conf
}

// raftLogger forwards raft's log to slog. Its errors get errorLevel, and everything else is logged
// at debug level.
func raftLogger(logger *slog.Logger, errorLevel slog.Level) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Name: "raft", Level: hclog.Off, Output: io.Discard,
	})
	l.RegisterSink(slogSink{logger, errorLevel})
	return l
}

type slogSink struct {
	logger     *slog.Logger
	errorLevel slog.Level
}

func (s slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	// The controller logs failed commits itself.
	if level == hclog.Error && msg != "failed to commit logs" {
		to = s.errorLevel
	}
	s.logger.Log(context.Background(), to, "raft: "+msg, args...)
}
