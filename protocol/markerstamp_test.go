package protocol

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func stampedRequest(stamp MarkerStamp) []byte {
	req := &kmsg.WriteTxnMarkersRequest{Version: 2, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{4, 7}}},
	}}}
	stamp.Put(req)
	PutMarkerEpochs(&req.Markers[0].Topics[0], func(_ string, p int32) int32 { return 10 * p })
	return req.AppendTo(nil)
}

func TestMarkerStampSurvivesEncoding(t *testing.T) {
	want := MarkerStamp{Node: 3, BrokerEpoch: 1 << 40, Generation: 9, Wait: 2 * time.Second}
	req := &kmsg.WriteTxnMarkersRequest{Version: 2}
	if _, ok := MarkerStampOf(req); ok {
		t.Error("an empty request has a stamp")
	}
	if err := req.ReadFrom(stampedRequest(want)); err != nil {
		t.Fatal(err)
	}
	if got, ok := MarkerStampOf(req); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	e := MarkerEpochsOf(&req.Markers[0].Topics[0])
	if got := [3]int32{e.At(0), e.At(1), e.At(2)}; got != [3]int32{40, 70, -1} {
		t.Errorf("epochs %v", got)
	}
}

func TestShortMarkerStampIsIgnored(t *testing.T) {
	for n := range markerStampLen {
		var req kmsg.WriteTxnMarkersRequest
		req.UnknownTags.Set(markerStampTag, make([]byte, n))
		if _, ok := MarkerStampOf(&req); ok {
			t.Errorf("%d bytes are a stamp", n)
		}
	}
}
