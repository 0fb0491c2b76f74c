package network

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request waits while its connection logs in again, this time without a token.
func TestRequestKeepsTheLoginUnderWhichItWasRead(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		start := func(_ string, again bool) LoginStep {
			return func(context.Context, []byte) ([]byte, *Identity, *LoginFailure) {
				return nil, &Identity{
					Principal: "User:a", DelegationToken: !again, Lifetime: time.Hour,
				}, nil
			}
		}
		sasl := &SASL{Mechanisms: []string{"M"}, MaxFrameBytes: 1 << 10, Start: start}
		p := h.dialTo(h.listen(&Listener{Name: "SASL", SASL: sasl}), goodIP).logIn(1)
		p.send("tell token later")
		for _, req := range []kmsg.Request{
			&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "M"}, &kmsg.SASLAuthenticateRequest{},
		} {
			p.sendBytes(kmsg.NewRequestFormatter().AppendRequest(nil, req, 0))
		}
		close(h.gate)
		p.want(1, 0, 0)
		h.wantLog("token true")
		p.send("tell token later")
		p.want(2)
		h.wantLog("token false")
	})
}
