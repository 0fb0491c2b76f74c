package commitguard

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const connectTimeout = 2 * time.Second

// ErrInterrupted means that the transaction may be open or committed.
var ErrInterrupted = errors.New("a connection to the brokers has failed during the transaction")

// A Guard is a hook of one client. That must have its producer id before the first Begin.
type Guard struct {
	mu      sync.Mutex
	holders []int32 // the brokers that have acknowledged records, and so can lose them
	broken  bool    // a connection to one of them has failed
	cancel  func()  // of the running commit, or nil

	// Only a connection that is older than the records shows a restart. So the commit needs the one
	// on which the coordinator has last responded. responded is zero once that has been replaced.
	coordinator int32
	responded   time.Time
	maxIdle     time.Duration // after which any request may replace that connection
	reconnected bool          // the next request to the coordinator is a connection's first
	rerouted    bool          // the client has looked for a coordinator since that has responded
}

// Begin must precede each transaction. It makes sure of the connection to the coordinator.
func (g *Guard) Begin(ctx context.Context, client *kgo.Client) {
	g.mu.Lock()
	g.holders = g.holders[:0]
	g.broken = false
	g.maxIdle, _ = client.OptValue(kgo.ConnIdleTimeout).(time.Duration)
	connected := time.Since(g.responded) < g.maxIdle/6 // The rest is for the transaction.
	coordinator := client.Broker(int(g.coordinator))
	g.mu.Unlock()
	if connected {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	_, err := coordinator.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.responded = time.Time{}
	if err == nil {
		g.responded = time.Now()
	}
}

// Commit calls end with a context that ends once a connection has failed. The client calls its
// hooks before it repeats a request, and sends none whose context has ended.
func (g *Guard) Commit(ctx context.Context, end func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer g.setCancel(nil)
	if g.setCancel(func() { cancel(ErrInterrupted) }) {
		return ErrInterrupted
	}
	err := end(ctx)
	if err != nil && context.Cause(ctx) == ErrInterrupted {
		return ErrInterrupted
	}
	return err
}

func (g *Guard) setCancel(cancel func()) (broken bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel = cancel
	return g.broken || g.rerouted || time.Since(g.responded) >= g.maxIdle
}

// noteFailure ignores seeds, and before the commit all brokers without records. The client asks
// those for metadata in turn, so one that is out of reach would interrupt every attempt.
func (g *Guard) noteFailure(broker kgo.BrokerMetadata, err error) {
	if err == nil || broker.NodeID < 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.broken = g.broken || slices.Contains(g.holders, broker.NodeID)
	if broker.NodeID == g.coordinator {
		g.responded = time.Time{}
	}
	if g.cancel != nil {
		g.cancel()
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (g *Guard) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	g.noteFailure(b, err)
	g.mu.Lock()
	defer g.mu.Unlock()
	if b.NodeID != g.coordinator {
		return
	}
	g.reconnected = true
	if g.cancel != nil {
		g.cancel()
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (g *Guard) OnBrokerWrite(
	b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error,
) {
	g.noteFailure(b, err)
	g.mu.Lock()
	defer g.mu.Unlock()
	if b.NodeID == g.coordinator {
		if g.reconnected && kmsg.Key(key) != kmsg.Produce { // Records have their own connection.
			g.responded = time.Time{}
		}
		g.reconnected = false
	}
	if kmsg.Key(key) != kmsg.FindCoordinator {
		return
	}
	g.rerouted = true
	if g.cancel != nil {
		g.cancel()
	}
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (g *Guard) OnBrokerRead(
	b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error,
) {
	g.noteFailure(b, err)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch api := kmsg.Key(key); {
	case err != nil:
	case api == kmsg.InitProducerID, api == kmsg.EndTxn:
		g.coordinator = b.NodeID
		g.rerouted = false
		g.responded = time.Now()
	case api == kmsg.Produce && !slices.Contains(g.holders, b.NodeID):
		g.holders = append(g.holders, b.NodeID)
	}
}
