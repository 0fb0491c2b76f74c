package main

import (
	"context"
	"crypto/tls"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load is a workload that runs against each broker.
type load struct {
	name     string // GROUP/VARIANT
	about    string
	settings []string // broker settings; consecutive loads with equal settings share a process
	// run executes the load on a running broker. Only the part between [testbed.begin] and
	// [testbed.end] is measured.
	run func(ctx context.Context, b *testbed) (result, error)
	// standalone replaces run for a load that starts its own broker in the empty directory dir.
	standalone func(ctx context.Context, r *runner, c brokerSpec, dir string) (figures, error)
	// limit, if set, measures a lower bound on the load's cost.
	limit *limit
	cold  bool // no warm-up precedes the measured rounds
	goals []goal
}

// testbed gives a load access to a running broker and records the broker's resource usage.
type testbed struct {
	broker  *broker
	cluster *cluster // if set, broker only names it and the parent of its nodes' directories
	address string
	tls     *tls.Config // of clients; nil for plaintext
	tool    string      // command that runs one of Kafka's tool classes
	scale   float64
	warming bool // the round is part of a warm-up
	before  sample
	after   sample
}

// clientOptions returns the options that connect a client to the broker or the cluster.
func (b *testbed) clientOptions() []kgo.Opt {
	if b.cluster != nil {
		return b.cluster.clientOptions()
	}
	if b.tls != nil {
		return []kgo.Opt{kgo.SeedBrokers(b.address), kgo.DialTLSConfig(b.tls)}
	}
	return []kgo.Opt{kgo.SeedBrokers(b.address)}
}

// dial opens a raw connection to the broker.
func (b *testbed) dial(ctx context.Context) (*client, error) {
	cl, err := dial(ctx, b.address)
	if err == nil && b.tls != nil {
		cl.conn = tls.Client(cl.conn, b.tls)
	}
	return cl, err
}

// scaled applies the -scale factor to a count. The result is at least 1.
func (b *testbed) scaled(full int) int { return max(int(float64(full)*b.scale), 1) }

// begin starts the measured interval, which end finishes.
func (b *testbed) begin() (err error) {
	b.before, err = b.sample()
	return err
}

func (b *testbed) end() (err error) {
	b.after, err = b.sample()
	return err
}

func (b *testbed) sample() (sample, error) {
	if b.cluster != nil {
		return b.cluster.sample()
	}
	return b.broker.sample()
}

// result holds the client-side measurements of one run.
type result struct {
	work      float64 // amount completed, in units
	unit      string  // such as "GB" or "ack"; empty if only extra is reported
	latencies []time.Duration
	extra     figures
}

// figures maps names to measured values. Most names end in their unit.
type figures map[string]float64

// Names of common figures.
const (
	cpuCost    = "cpu"  // broker CPU seconds per unit of work
	rate       = "rate" // units of work per second
	p50        = "p50 ms"
	p99        = "p99 ms"
	p999       = "p99.9 ms"
	maxLatency = "max ms"
)

// absolute is the versus of a goal that bounds Oncelog's figure itself.
const absolute = "absolute"

// goal bounds the ratio of Oncelog's figure to that of a peer or the limit.
type goal struct {
	figure string
	max    float64 // set either max or min
	min    float64
	versus string // empty means "kafka"
}

// figures combines the client's result with the broker's resource usage.
func (b *testbed) figures(r result) figures {
	if r.unit == "" {
		return r.extra
	}
	f := figures{}
	seconds := b.after.at.Sub(b.before.at).Seconds()
	cpu := b.after.cpu - b.before.cpu
	f["cpu s"] = cpu.Seconds()
	f["wall s"] = seconds
	if r.work > 0 {
		f[rate] = r.work / seconds
		f[cpuCost] = cpu.Seconds() / r.work
		f["disk MB"] = float64(b.after.disk-b.before.disk) / 1e6
	}
	if n := len(r.latencies); n > 0 {
		slices.Sort(r.latencies)
		at := func(q float64) float64 {
			return float64(r.latencies[min(int(q*float64(n)), n-1)].Nanoseconds()) / 1e6
		}
		f[p50] = at(.5)
		f[p99] = at(.99)
		f[p999] = at(.999)
		f[maxLatency] = at(1)
	}
	for name, v := range r.extra {
		f[name] = v
	}
	return f
}
