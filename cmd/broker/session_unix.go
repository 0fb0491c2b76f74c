//go:build unix

package main

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// newSession detaches a child from the terminal.
func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// applySignal asks a broker to apply its security policy.
const applySignal = syscall.SIGUSR2

// awaitPendingSignals returns once a SIGINT or SIGTERM that was already sent has left the kernel,
// where it waits until the thread chosen for it is scheduled. It sends a harmless signal with a
// higher number, which the kernel delivers later.
func awaitPendingSignals() {
	echo := make(chan os.Signal, 1)
	signal.Notify(echo, syscall.SIGWINCH)
	defer signal.Stop(echo)
	_ = syscall.Kill(os.Getpid(), syscall.SIGWINCH)
	select {
	case <-echo:
	case <-time.After(time.Second):
	}
}
