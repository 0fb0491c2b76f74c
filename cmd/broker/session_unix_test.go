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

// Another thread than the sender's receives the signal, as with Ctrl-C in a pipeline.
func TestTheInputDoesNotEndAfterASignal(t *testing.T) {
	const harmless = syscall.SIGCHLD // SIGINT would reach the commands of other tests
	for i := range 200 {
		input := &watchedInput{strings.NewReader(""), make(chan os.Signal, 1)}
		signal.Notify(input.signals, harmless)
		if err := syscall.Kill(os.Getpid(), harmless); err != nil {
			t.Fatal(err)
		} else if _, err := input.Read(make([]byte, 1)); err != context.Canceled {
			t.Fatalf("round %d: %v", i, err)
		}
	}
}
