//go:build !unix

package main

import "log/slog"

func becomeServiceUser([]string, *slog.Logger) error { return nil }
