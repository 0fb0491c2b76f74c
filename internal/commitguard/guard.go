package commitguard

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrInterrupted means that the transaction may be open or committed.
var ErrInterrupted = errors.New("a connection to the brokers has failed during the transaction")

// A Guard is a hook of one client. The zero value is ready for the first transaction.
type Guard struct {
	mu           sync.Mutex
	acknowledged bool   // before that, the brokers have nothing to lose
	broken       bool   // a connection has failed since then
	cancel       func() // of the latest commit, or nil
}

// Reset must precede each transaction.
func (g *Guard) Reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.acknowledged = false
	g.broken = false
}

// Commit calls end with a context that ends once a connection has failed. The client calls its
// hooks before it repeats a request, and sends none whose context has ended.
func (g *Guard) Commit(ctx context.Context, end func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	g.mu.Lock()
	broken := g.broken
	g.cancel = func() { cancel(ErrInterrupted) }
	g.mu.Unlock()
	if broken {
		return ErrInterrupted
	}
	err := end(ctx)
	if err != nil && context.Cause(ctx) == ErrInterrupted {
		return ErrInterrupted
	}
	return err
}

func (g *Guard) note(acknowledges bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err == nil:
		g.acknowledged = g.acknowledged || acknowledges
	case g.acknowledged:
		g.broken = true
		if g.cancel != nil {
			g.cancel()
		}
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (g *Guard) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	g.note(false, err)
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (g *Guard) OnBrokerWrite(_ kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	g.note(false, err)
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (g *Guard) OnBrokerRead(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error,
) {
	g.note(key == kmsg.Produce.Int16(), err)
}
