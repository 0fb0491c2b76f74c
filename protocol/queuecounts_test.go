package protocol

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestQueueCountsSurviveTheWire(t *testing.T) {
	req := &kmsg.ShareAcknowledgeRequest{Version: 1}
	if AsksQueueCounts(req) {
		t.Fatal("a plain request asks for counts")
	}
	AskQueueCounts(req)
	parsed, err := ParseRequest(RequestHeader{Key: req.Key(), Version: 1}, req.AppendTo(nil))
	if err != nil || !AsksQueueCounts(parsed.(*kmsg.ShareAcknowledgeRequest)) {
		t.Fatalf("the query was lost: %v", err)
	}

	var p kmsg.ShareAcknowledgeResponseTopicPartition
	if _, ok := QueueCountsOf(&p); ok {
		t.Fatal("a plain partition has counts")
	}
	want := QueueCounts{1, 26, 3, 4, 5, 6, 7}
	want.Put(&p)
	if got, ok := QueueCountsOf(&p); !ok || got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}
