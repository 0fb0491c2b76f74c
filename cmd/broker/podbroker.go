package main

import (
	"context"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tools"
)

var errNotRunning = errors.New("the broker is not running")

// A localBroker is a survey.Cluster that logs in at the pod's broker, again after each failure. It
// is safe for concurrent use.
type localBroker struct {
	source source
	// alive, if not nil, fails until the broker has locked its directory. A login tries that lock
	// to see whether a broker runs, and could keep it from one that is starting.
	alive func(context.Context) error

	mu    sync.Mutex // serializes the logins
	admin *tools.Admin
}

func (b *localBroker) Request(
	ctx context.Context, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	admin, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := admin.Cluster().Request(ctx, node, req)
	if err != nil {
		b.close()
	}
	return resp, err
}

func (b *localBroker) connect(ctx context.Context) (*tools.Admin, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.admin != nil {
		return b.admin, nil
	}
	if b.alive != nil && b.alive(ctx) != nil {
		return nil, errNotRunning
	}
	n, err := b.source.load(nil)
	if err != nil {
		return nil, err
	}
	store, err := n.Connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	admin, running := store.(tools.Admin)
	if !running {
		return nil, errNotRunning
	}
	b.admin = &admin
	return b.admin, nil
}

func (b *localBroker) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.admin != nil {
		b.admin.Close()
		b.admin = nil
	}
}
