//go:build unix

package main

import "syscall"

// newSession detaches a child from the terminal.
func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// applySignal asks a broker to apply its security policy.
const applySignal = syscall.SIGUSR2
