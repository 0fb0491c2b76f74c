package idempotence

import (
	"testing"

	"oncelog/protocol"
)

func TestAbandonedVerificationsAreBounded(t *testing.T) {
	table := New()
	var guard Guard
	for id := range int64(maxVerifications) {
		guard, _, _ = table.Verify(id, 0, 0, true, 0)
	}
	table.Verify(maxVerifications, 0, 0, true, 0)
	if _, n := table.Len(); n > maxVerifications {
		t.Errorf("%d verifications", n)
	}
	const transactional = 1 << 4
	h := protocol.BatchHeader{ProducerID: maxVerifications - 1, Attributes: transactional}
	if _, err := table.Check(&h, Check{Guard: guard}); err != nil {
		t.Errorf("a recent verification: %v", err)
	}
}
