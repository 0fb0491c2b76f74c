package mirror

import (
	"bytes"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

func TestWitnessLastsUntilTheCopyHasTheReasonsForItsGaps(t *testing.T) {
	now := time.Unix(1000, 0)
	later := now.Add(witnessInterval)
	var w witness
	w.afterAppend(10, 100, false)
	if w.isDue(99, now) {
		t.Error("a copy without a gap needs a witness")
	}
	w.afterAppend(20, 100, true)
	w.renew(99, nil, now)
	if !w.isDue(99, now) {
		t.Error("a response without a batch is a witness")
	}
	w.renew(99, &kmsg.FetchResponseTopicPartition{RecordBatches: make([]byte, 70)}, now)
	if w.isDue(199, later) {
		t.Error("the witness is renewed although the copy stands still")
	}
	w.afterAppend(99, 200, false)
	if w.isDue(199, now) || w.isDue(99, later) || !w.isDue(199, later) {
		t.Errorf("the witness must be renewed after its interval, with another batch: %+v", w)
	}
	w.afterAppend(100, 200, false)
	if w.isDue(199, later) {
		t.Errorf("the witness outlasts its gaps: %+v", w)
	}
}

func TestWitnessFromBeforeTheLastGapCountsOnlyInItsEpoch(t *testing.T) {
	header := make([]byte, protocol.BatchHeaderLen)
	p := &kmsg.FetchResponseTopicPartition{HighWatermark: 20, RecordBatches: header}
	w := witness{until: 20, offset: 9, header: header}
	for epoch, want := range map[int32]bool{0: true, 1: false} {
		if found, err := w.isIn(p, epoch); found != want || err != nil {
			t.Errorf("in epoch %d: got %t, %v", epoch, found, err)
		}
	}
}

func TestWitnessIsInAResponse(t *testing.T) {
	type response = kmsg.FetchResponseTopicPartition
	header := bytes.Repeat([]byte{1}, protocol.BatchHeaderLen)
	other := make([]byte, protocol.BatchHeaderLen)
	for name, c := range map[string]struct {
		header         []byte
		response       *response
		found, unknown bool
	}{
		"equal":       {header, &response{HighWatermark: 10, RecordBatches: header}, true, false},
		"different":   {header, &response{HighWatermark: 10, RecordBatches: other}, false, false},
		"never taken": {nil, &response{HighWatermark: 10, RecordBatches: header}, false, false},
		"at the end":  {header, &response{HighWatermark: 9}, false, false},
		"beyond":      {header, &response{ErrorCode: kerr.OffsetOutOfRange.Code}, false, false},
		"no room":     {header, &response{HighWatermark: 10}, false, true},
		"throttled":   {header, nil, false, true},
		"no leader":   {header, &response{ErrorCode: kerr.FencedLeaderEpoch.Code}, false, true},
	} {
		w := witness{until: 10, offset: 9, header: c.header}
		if found, err := w.isIn(c.response, 1); found != c.found || (err != nil) != c.unknown {
			t.Errorf("%s: got %t, %v", name, found, err)
		}
	}
}
