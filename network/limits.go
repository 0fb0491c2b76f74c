package network

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"
)

// Limits bound the number and the idle time of connections.
type Limits struct {
	MaxConnections int            // further clients wait
	MaxPerIP       int            // further clients are disconnected
	IPOverrides    map[string]int // replaces MaxPerIP for these addresses; read-only
	MaxIdle        time.Duration  // 0 means no limit

	PerListener map[string]int // like MaxConnections, for these listeners; read-only

	// Protected names a listener whose clients do not wait for MaxConnections. Each replaces the
	// connection of another listener that has been idle longest (KIP-402).
	Protected string
}

func (l *Limits) maxFor(ip string) int {
	if limit, ok := l.IPOverrides[ip]; ok {
		return limit
	}
	return l.MaxPerIP
}

const resolveTimeout = 2 * time.Second

// ResolveIPOverrides parses max.connections.per.ip.overrides and resolves its host names. It skips
// malformed entries and names that do not resolve.
func ResolveIPOverrides(text string) map[string]int {
	limits := make(map[string]int)
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	for _, entry := range strings.Split(text, ",") {
		colon := strings.LastIndexByte(entry, ':')
		if colon < 0 {
			continue
		}
		limit, err := strconv.ParseInt(strings.TrimSpace(entry[colon+1:]), 10, 32)
		if err != nil {
			continue
		}
		host := strings.TrimSpace(entry[:colon])
		addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			continue
		}
		for _, a := range addresses {
			limits[a.Unmap().String()] = int(limit)
		}
	}
	return limits
}
