package quorum

import (
	"log/slog"
	"time"

	"oncelog/protocol"
)

// vacancyLifetime is how long a result of Options.CheckVacant is valid.
const vacancyLifetime = 5 * time.Second

// A vacancy is the latest answer to whether the node with a directory is gone.
type vacancy struct {
	directory protocol.UUID
	vacant    bool
	at        time.Time // zero while the check runs
}

// isVacant reports whether the process with the status s may take the place of the entry old. It
// does not block: it starts a check if it has no recent result, and reports false meanwhile.
func (m *Member) isVacant(old Node, s *status) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[old.ID]
	if m.opts.CheckVacant == nil || p == nil {
		return true
	}
	if v := p.vacancy; v.directory == old.directory &&
		(v.at.IsZero() || time.Since(v.at) < vacancyLifetime) {
		return v.vacant
	}
	p.vacancy = vacancy{directory: old.directory}
	m.spawnLocked(func() {
		err := m.opts.CheckVacant(m.ctx, old, []string{s.Address, s.BrokerAddress})
		if err != nil {
			m.opts.Logger.Log(m.ctx, m.warnings.Level("vacancy", err.Error()),
				"a node with a new disk waits, because its predecessor may be running",
				slog.Int("node", int(old.ID)), slog.String("reason", err.Error()))
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		p.vacancy = vacancy{old.directory, err == nil, time.Now()}
		m.notifyLocked()
	})
	return false
}
