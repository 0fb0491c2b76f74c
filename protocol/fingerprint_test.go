package protocol

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEveryBatchSendsAFingerprint(t *testing.T) {
	for _, crc := range []uint32{0, 1 << 31} {
		var p kmsg.FetchRequestTopicPartition
		want := FingerprintOf(BatchHeader{CRC: crc})
		SetFingerprint(&p, want)
		if got := FingerprintIn(&p); got != want || got == 0 {
			t.Errorf("got %d for the CRC %d", got, crc)
		}
	}
}
