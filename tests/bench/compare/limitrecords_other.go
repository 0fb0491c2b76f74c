//go:build !linux

package main

import (
	"errors"
	"net"
)

var errLimitOnLinux = errors.New("the single-record limit requires Linux")

func limitRelay(net.Listener, string, int, relayOptions) error { return errLimitOnLinux }

func limitFlush(net.Listener, string, int) error { return errLimitOnLinux }
