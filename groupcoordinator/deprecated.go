package groupcoordinator

import (
	"time"

	"oncelog/coordinator"
)

// Marker is a request to end a producer's transaction.
//
// Deprecated: Use [coordinator.Marker].
type Marker = coordinator.Marker

// WriteMarker appends a transaction marker and replies with nil.
//
// Deprecated: Use [coordinator.SubmitMarker].
func (m *Machine) WriteMarker(_ time.Time, to coordinator.Token, k Marker) coordinator.Output {
	return k.Output(to)
}

// DeleteTopic deletes all offsets of a topic from every group, and replies with nil.
//
// Deprecated: Use [Machine.ForgetTopic].
func (m *Machine) DeleteTopic(to coordinator.Token, topic string) coordinator.Output {
	return m.ForgetTopic(to, topic, [16]byte{})
}

// SubmitDeleteTopic queues [Machine.DeleteTopic] on s.
//
// Deprecated: Use [SubmitForgetTopic].
func SubmitDeleteTopic(s *Shard, topic string) coordinator.Call[struct{}] {
	return SubmitForgetTopic(s, topic, func(string) (none [16]byte) { return none })
}
