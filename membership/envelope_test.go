package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEnvelopeWithTooLongAStringIsRejected(t *testing.T) {
	long := strings.Repeat("x", 1<<15)
	_, _, _, err := Open(seal(Client{Principal: "User:" + long}, &kmsg.DeleteTopicsRequest{}))
	if !errors.Is(err, kerr.PrincipalDeserializationFailure) {
		t.Errorf("principal: %v", err)
	}
	_, _, _, err = Open(seal(Client{}, &kmsg.DeleteTopicsRequest{TopicNames: []string{long}}))
	if !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("request: %v", err)
	}
}
