package protocol

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var tooLong = strings.Repeat("x", maxStringLen+1)

func TestLongErrorMessageIsShortened(t *testing.T) {
	frame := AppendResponse(nil, 1, &kmsg.FindCoordinatorResponse{
		Version: 3, ErrorMessage: new(tooLong),
	})
	got := &kmsg.FindCoordinatorResponse{Version: 3}
	err := ParseResponse(frame[4:], got)
	if err != nil || len(*got.ErrorMessage) != 515 {
		t.Errorf("a frame of %d bytes: %v", len(frame), err)
	}
}

func TestMessageWithTooLongAStringIsNotEncoded(t *testing.T) {
	before := []byte("earlier frames")
	request := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: tooLong}
	for name, got := range map[string][]byte{
		"request":   AppendRequest(before, 1, nil, request),
		"client id": AppendRequest(before, 1, &tooLong, &kmsg.FindCoordinatorRequest{}),
		"response":  AppendResponse(before, 1, &kmsg.FindCoordinatorResponse{Host: tooLong}),
	} {
		if !bytes.Equal(got, before) {
			t.Errorf("%s: %.40q", name, got)
		}
	}
	_, err := lockstep{conn: new(bytes.Buffer)}.Request(t.Context(), request)
	if !errors.Is(err, errLongString) {
		t.Error(err)
	}
}
