package access

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglimit"
	"oncelog/network"
)

// maxValueBytes limits each value in a line. It leaves room for an ACL on the longest topic name.
const maxValueBytes = 512

// A client is the sender of a request, as the logs show it.
type client struct {
	principal, listener, id string
	addr                    net.Addr
	api                     int16
	console                 bool
}

func clientOf(r *network.Request) client {
	s := r.Session
	return client{
		s.Principal, s.Listener.Name, r.Header.ClientID, s.RemoteAddr, r.Header.Key, s.Relayed(),
	}
}

// A limitedLog writes lines about clients, with bounded values and optionally at a bounded rate.
type limitedLog struct {
	*slog.Logger
	limiter *loglimit.Limiter // by principal
}

// newLimitedLog returns a rate-limited log, for lines that clients can cause without changing
// anything.
func newLimitedLog(log *slog.Logger) limitedLog {
	return limitedLog{log, &loglimit.Limiter{Window: time.Minute, Lines: 300, LinesPerClient: 30}}
}

func (l *limitedLog) enabled(level slog.Level) bool {
	return l.Enabled(context.Background(), level)
}

// write logs a line. attrs alternates keys and values. The caller checks the level, so that a
// request that silences the log is still logged.
func (l *limitedLog) write(level slog.Level, c client, message string, attrs []any) {
	l.log(level, message, append([]any{
		"principal", c.principal, "client", c.addr, "listener", c.listener, "clientId", c.id,
		"api", kmsg.NameForKey(c.api),
	}, attrs...))
}

func (l *limitedLog) log(level slog.Level, message string, attrs []any) {
	for i := 1; i < len(attrs); i += 2 {
		switch attrs[i].(type) {
		case bool, int, int8, int16, int32, int64:
		default:
			attrs[i] = clip(fmt.Sprint(attrs[i]))
		}
	}
	record := slog.NewRecord(time.Now(), level, message, 0)
	record.Add(attrs...)
	l.Handler().Handle(context.Background(), record)
}

func clip(s string) string {
	if len(s) > maxValueBytes {
		return s[:maxValueBytes] + "..."
	}
	return s
}

// limited is like write, but drops the line if it exceeds a limit or if the window already has one
// for the same principal, API and what, which must be comparable.
func (l *limitedLog) limited(level slog.Level, c client, what any, message string, attrs ...any) {
	if !l.enabled(level) {
		return
	}
	suppressed, ok := l.limiter.Admit(c.principal, [2]any{c.api, what})
	if suppressed > 0 {
		attrs = append(attrs, "suppressed", suppressed)
	}
	if ok {
		l.write(level, c, message, attrs)
	}
}
