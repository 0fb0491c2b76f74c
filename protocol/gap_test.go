package protocol

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGapOfReadsItsTag(t *testing.T) {
	for sent, want := range map[int64]int64{1 << 40: 1 << 40, -1: -1} {
		var p kmsg.FetchResponseTopicPartition
		tag := AppendGapTag(nil, sent)
		p.UnknownTags.Set(uint32(tag[0]), tag[2:])
		if got := GapOf(&p); got != want {
			t.Errorf("sent %d, got %d", sent, got)
		}
	}
}
