package network

import (
	"log/slog"

	"oncelog/internal/loglimit"
)

// LogLimiter keeps clients that retry from filling the log. The zero value is ready to use.
type LogLimiter struct{ limiter loglimit.Limiter }

// Level returns WARN for the first use of key in a window, and DEBUG afterwards.
func (l *LogLimiter) Level(key string) slog.Level { return l.limiter.Level("", key) }
