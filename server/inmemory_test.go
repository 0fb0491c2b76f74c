package server

import (
	"context"
	"net"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
)

// startInMemory runs a broker without files or sockets, so that it works in a synctest bubble.
func startInMemory(t testing.TB, settings ...string) *Server {
	t.Helper()
	o := memoryStorage(t, settings...)
	o.Listen = listenInMemory
	return startServerWith(t, o)
}

// memoryStorage returns options that keep logs and metadata in memory.
func memoryStorage(t testing.TB, settings ...string) Options {
	return Options{
		Config: testConfig(t, "/data", settings...), FS: vfs.NewMem(), RaftStores: memraft.New(),
	}
}

func listenInMemory(context.Context, string, string) (net.Listener, error) {
	return testenv.NewListener(""), nil
}
