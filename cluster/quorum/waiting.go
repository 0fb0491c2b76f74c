package quorum

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"
)

// reportWaiting logs why this node has no leader, if it knows, and returns the time until the next
// report.
func (m *Member) reportWaiting(joined bool) time.Duration {
	isNew := len(m.config().nodes) == 0
	missing, reasons := m.missingVoters()
	message := "waiting for the other voters"
	needs := "a majority"
	hint := "for a single node, list only itself in controller.quorum.voters"
	if isNew && !m.self.listed() {
		addresses, why := m.missingContacts()
		missing = append(missing, addresses...)
		reasons = append(reasons, why...)
		message = "waiting for the controllers"
		needs = "a running cluster"
		hint = "to run alone, remove controller.quorum.voters and " +
			"controller.quorum.bootstrap.servers"
	}
	switch obstacle := m.obstacle(isNew); {
	case obstacle != "":
		m.opts.Logger.Warn("waiting, because " + obstacle)
		return reportInterval
	case isNew && len(missing) == 0 && time.Since(m.opened) > handshakeTimeout:
		m.opts.Logger.Warn("waiting to be admitted, which needs an active controller and " +
			"v0.5.0 or later on every node")
		return reportInterval
	case len(missing) == 0, !isNew && m.HasMajority(): // an election is running
		return firstReport
	case isNew && (len(m.firstVoters()) > 0 || m.opts.FoundWithBootstrap):
		needs = "all voters, to form the cluster"
	}
	attrs := []any{
		slog.String("voters", strings.Join(missing, ",")), slog.String("needs", needs),
		slog.String("why", strings.Join(reasons, "; ")),
	}
	if !joined && isNew && !m.opts.ControllerOnly {
		attrs = append(attrs, slog.String("hint", hint))
	}
	m.opts.Logger.Warn(message, attrs...)
	return reportInterval
}

// missingVoters returns the other voters that do not answer, and the reason for each.
func (m *Member) missingVoters() (missing, reasons []string) {
	voters := m.Voters()
	if len(voters) == 0 {
		voters = slices.Sorted(maps.Keys(m.leaderStatus().Members))
	}
	for _, id := range voters {
		if _, err := m.watched(id); err != nil && id != m.self.NodeID {
			missing = append(missing, fmt.Sprintf("%d@%s", id, m.Address(id)))
			reasons = append(reasons, fmt.Sprintf("%d: %v", id, err))
		}
	}
	return missing, reasons
}

// missingContacts is like missingVoters, for the bootstrap addresses.
func (m *Member) missingContacts() (missing, reasons []string) {
	for i, c := range m.contactList() {
		if c.err == nil {
			continue
		}
		if errors.Is(c.err, io.EOF) || errors.Is(c.err, io.ErrUnexpectedEOF) ||
			errors.Is(c.err, syscall.ECONNRESET) {
			c.err = errors.New("it hangs up: is it a controller listener, with this node's " +
				"security protocol?")
		}
		missing = append(missing, m.opts.Bootstrap[i])
		reasons = append(reasons, fmt.Sprintf("%s: %v", m.opts.Bootstrap[i], c.err))
	}
	return missing, reasons
}

// obstacle describes a disk that keeps this node waiting, and the way out. It returns "" if there
// is no such disk.
func (m *Member) obstacle(isNew bool) string {
	awaited := m.blockedBy()
	switch g := m.stuckOn(); {
	case g != nil && m.votes():
		return g.advice()
	case awaited >= 0:
		return fmt.Sprintf("this node's disk has gone back in time, and node %d may have what it "+
			`has lost: start that, or run "oncelog cluster recover" on another voter`, awaited)
	case m.isSuperseded():
		return fmt.Sprintf("voter %d has another disk: bring that back, or run "+
			`"oncelog cluster replace %[1]d"`, m.self.NodeID)
	case isNew && m.survivor() >= 0 && m.leaderStatus().Members == nil:
		return fmt.Sprintf("node %d belongs to a cluster in which this node had another disk: "+
			"bring that back, or empty the directories of all nodes to begin a new cluster",
			m.survivor())
	}
	return ""
}

// isSuperseded reports whether the leader has a voter with this node's id and another disk, and
// will not replace it by itself.
func (m *Member) isSuperseded() bool {
	directory, ok := m.leaderStatus().Members[m.self.NodeID]
	return ok && directory != m.self.Directory && !m.autoJoin.Load()
}
