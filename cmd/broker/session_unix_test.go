//go:build unix

package main

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
)

// A test cannot hold a signal back in the kernel. So the echo of awaitPendingSignals stands for one
// that arrives only after the input has ended.
func TestTheInputDoesNotEndAfterASignal(t *testing.T) {
	input := &watchedInput{strings.NewReader(""), make(chan os.Signal, 1)}
	signal.Notify(input.signals, syscall.SIGWINCH)
	if _, err := input.Read(make([]byte, 1)); err != context.Canceled {
		t.Error(err)
	}
}
