package connection

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestParseServers(t *testing.T) {
	for list, want := range map[string]string{
		"":                         `[] ""`,
		"a:1, SASL_SSL://[::1]:2,": `[a:1 [::1]:2] ""`,
		"a:1 b c:99999":            `[a:1 b c:99999] "b"`,
		"PLAINTEXT://":             `[] "PLAINTEXT://"`,
	} {
		addresses, invalid := ParseServers(list)
		if got := fmt.Sprintf("%v %q", addresses, invalid); got != want {
			t.Errorf("%q: got %s, want %s", list, got, want)
		}
	}
}

func TestNegotiateTakesTheHighestCommonVersion(t *testing.T) {
	s := Session{APIs: []kmsg.ApiVersionsResponseApiKey{{ApiKey: 1, MinVersion: 4, MaxVersion: 11}}}
	for _, c := range []struct{ first, last, want int16 }{
		{0, 12, 11}, {0, 7, 7}, {4, 4, 4}, {0, 3, -1}, {12, 13, -1},
	} {
		req := &kmsg.FetchRequest{Version: -1}
		if ok := s.Negotiate(req, c.first, c.last); req.Version != c.want || ok != (c.want >= 0) {
			t.Errorf("%+v: version %d, %t", c, req.Version, ok)
		}
	}
	if s.Negotiate(new(kmsg.MetadataRequest), 0, 12) {
		t.Error("an API that the broker lacks has a version")
	}
}
