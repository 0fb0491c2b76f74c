package sharecoordinator

import (
	"slices"
	"time"

	"oncelog/coordinator"
)

// Prune is the effect that deletes the records below an offset from the machine's partition.
type Prune struct{ Offset int64 }

// Recover implements coordinator.Machine.
func (m *Machine) Recover(now time.Time) coordinator.Output {
	if m.end > 0 {
		m.schedule(now)
	}
	return coordinator.Output{}
}

// schedule starts the timers that are not running.
func (m *Machine) schedule(now time.Time) {
	if m.coldAt.IsZero() {
		m.coldAt = now.Add(m.options.ColdInterval)
		m.coldBelow = m.end
	}
	if m.pruneAt.IsZero() {
		m.pruneAt = now.Add(m.options.PruneInterval)
	}
}

// Deadline implements coordinator.Machine.
func (m *Machine) Deadline() time.Time {
	if m.coldAt.IsZero() || !m.pruneAt.IsZero() && m.pruneAt.Before(m.coldAt) {
		return m.pruneAt
	}
	return m.coldAt
}

// Tick implements coordinator.Machine.
func (m *Machine) Tick(now time.Time) coordinator.Output {
	switch due := m.Deadline(); {
	case due.IsZero() || now.Before(due):
		return coordinator.Output{}
	case due.Equal(m.coldAt):
		return m.snapshotCold(now)
	}
	m.pruneAt = time.Time{}
	out := m.ForgetDeletedTopics() // in case one was deleted before the load
	needed := m.end
	for _, e := range m.entries {
		needed = min(needed, e.offset)
	}
	out.Effects = []any{Prune{needed}}
	return out
}

// snapshotCold repeats the snapshots that are older than one interval, so that the log can be
// pruned. It stops when every key ends with a repeated snapshot.
func (m *Machine) snapshotCold(now time.Time) (out coordinator.Output) {
	below := m.coldBelow
	m.coldAt = time.Time{}
	quiet := true
	for _, e := range m.entries {
		quiet = quiet && e.updates == 0 && e.created != e.written
	}
	if quiet {
		return out
	}
	m.schedule(now)
	for _, key := range m.keys(func(_ Key, e *entry) bool { return e.offset < below }) {
		out.Next = append(out.Next, func(now time.Time) coordinator.Output {
			v := m.entries[key].value
			v.snapshotEpoch++
			v.written = max(now.UnixMilli(), v.created+1)
			return m.appending(now, encode(snapshotType, key, &v))
		})
	}
	return out
}

// ForgetDeletedTopics deletes the state of the topics that no longer exist.
func (m *Machine) ForgetDeletedTopics() (out coordinator.Output) {
	deleted := func(k Key, _ *entry) bool { return m.options.Partitions(k.TopicID) == 0 }
	for _, key := range m.keys(deleted) {
		out.Next = append(out.Next, func(now time.Time) coordinator.Output {
			return m.appending(now, encode(snapshotType, key, nil))
		})
	}
	return out
}

// keys returns the keys that match, in order.
func (m *Machine) keys(match func(Key, *entry) bool) (keys []Key) {
	for k, e := range m.entries {
		if match(k, e) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, Key.compare)
	return keys
}
