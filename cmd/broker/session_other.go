//go:build !unix

package main

import "syscall"

func newSession() *syscall.SysProcAttr { return nil }

func awaitPendingSignals() {}

const applySignal = syscall.Signal(-1) // never delivered
