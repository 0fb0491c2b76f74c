package peer

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A listener gives its answer after a delay. An unreachable one drops all packets.
type listener struct {
	delay       time.Duration
	answer      error
	unreachable bool
}

func (l listener) try(ctx context.Context) error {
	if l.unreachable {
		<-ctx.Done()
		return &net.OpError{Op: "dial", Err: ctx.Err()}
	}
	select {
	case <-time.After(l.delay):
		return l.answer
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestCheckAccepted(t *testing.T) {
	const slow = 2 * acceptTimeout
	refuses := listener{answer: errNotAuthorized}
	refusesSlowly := listener{delay: slow, answer: errNotAuthorized}
	wrongName := x509.HostnameError{Certificate: new(x509.Certificate), Host: "own"}
	for name, c := range map[string]struct {
		own, other listener
		want       error
		took       time.Duration
	}{
		"both accept":            {},
		"both refuse":            {own: refuses, other: refuses, want: errNotAuthorized},
		"only the other accepts": {own: refuses},
		"the other is starting":  {other: listener{delay: time.Hour}, took: acceptTimeout},
		"both refuse slowly": {
			own: refusesSlowly, other: refusesSlowly,
			want: errNotAuthorized, took: acceptTimeout + slow,
		},
		"the own name is wrong, on a busy node": {
			own:  listener{delay: slow, answer: wrongName},
			want: wrongName, took: acceptTimeout + slow,
		},
		"the own address is unreachable": {own: listener{unreachable: true}, took: acceptTimeout},
		"the own address never answers": {
			own: listener{delay: time.Hour}, took: acceptTimeout + ownAcceptTimeout,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listeners := []listener{c.own, c.other}
				try := func(ctx context.Context, id int32) error { return listeners[id].try(ctx) }
				start := time.Now()
				err := checkAccepted(t.Context(), 0, []int32{0, 1}, try)
				if took := time.Since(start); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.took)
				}
			})
		})
	}
}
