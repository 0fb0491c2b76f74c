package tiered

import (
	"context"
	"testing"
	"time"
)

func TestCanceledPollFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := new(round).poll(ctx, time.Hour, new(answer)); err != context.Canceled {
		t.Errorf("the director would poll again at once: %v", err)
	}
}
