package topologytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"oncelog/topology"
	"oncelog/topology/internal/lane"
)

const (
	seeds             = 20
	defaultPartitions = 3
)

// Run calls test once for each of 20 seeds, each time with a new topology from define and empty
// topics. It stops at the first seed that fails, and logs it. Set TOPOLOGY_SEED to run one seed.
func Run(t testing.TB, define func() *topology.Topology, test func(d *Driver)) {
	t.Helper()
	first := 1
	last := seeds
	if text := os.Getenv("TOPOLOGY_SEED"); text != "" {
		seed, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("TOPOLOGY_SEED is %q; use an integer", text)
		}
		first = seed
		last = seed
	}
	for seed := first; seed <= last && (seed == first || !t.Failed()); seed++ {
		RunSeed(t, seed, define, test)
	}
}

// RunSeed is like [Run] for one seed.
func RunSeed(t testing.TB, seed int, define func() *topology.Topology, test func(d *Driver)) {
	t.Helper()
	defer func() {
		t.Helper()
		if t.Failed() {
			t.Logf("failed with TOPOLOGY_SEED=%d", seed)
		}
	}()
	d := &Driver{t: t, broker: newBroker(rand.New(rand.NewPCG(uint64(seed), 0)))}
	d.Restart(define)
	test(d)
}

// A Driver feeds a topology and runs it. Its methods fail the test on an error.
type Driver struct {
	t      testing.TB
	broker *broker
	plan   *lane.Plan
	lanes  []*simulatedLane // nil before the first Drain
	views  []*view
	failed error // of a view

	// The Encode method of the stream that was used last.
	stream Stream
	encode reflect.Value
}

// A Stream is a [topology.Stream] of any value type.
type Stream interface{ Name() string }

// Restart replaces the topology and keeps the topics, as the upgrade of a program does.
func (d *Driver) Restart(define func() *topology.Topology) {
	d.t.Helper()
	plan, err := define().Plan()
	if err != nil {
		d.t.Fatal(err)
	}
	d.plan = plan
	d.lanes = nil
	d.views = nil
	d.failed = nil
	for name, partitions := range plan.Streams {
		d.CreateTopic(topology.Topic[[]byte](name), int(partitions))
	}
}

// CreateTopic sets the partition count of a topic before its first use. The default is 3.
func (d *Driver) CreateTopic(s Stream, partitions int) {
	d.t.Helper()
	if have := len(d.broker.topic(s.Name(), max(partitions, 1))); have != partitions {
		d.t.Fatalf("topic %s has %d partitions, not %d", s.Name(), have, partitions)
	}
}

// Send appends a record to the partition that its key selects. value has the stream's type, or is
// nil for a tombstone. To send malformed data, use a Topic[string] of the same name.
func (d *Driver) Send(s Stream, key string, value any) {
	if err := d.send(s, key, value, lane.Meta{}); err != nil {
		d.t.Helper()
		d.t.Fatal(err)
	}
}

// SendAt is like Send with a timestamp. Other records get increasing ones from January 2000 on.
func (d *Driver) SendAt(s Stream, key string, value any, at time.Time) {
	if err := d.send(s, key, value, lane.Meta{Time: at}); err != nil {
		d.t.Helper()
		d.t.Fatal(err)
	}
}

// SendRecord is like [Driver.Send] with the key, value, time and headers of r.
func SendRecord[V any](d *Driver, s topology.Stream[V], r topology.Record[V]) {
	d.t.Helper()
	meta := lane.Meta{Time: r.Time}
	for key, value := range r.Headers.All() {
		meta.Headers = meta.Headers.Add(key, value)
	}
	var value any = r.Value
	if r.Tombstone {
		value = nil
	}
	if err := d.send(s, r.Key, value, meta); err != nil {
		d.t.Fatal(err)
	}
}

func (d *Driver) send(s Stream, key string, value any, meta lane.Meta) error {
	var encoded []byte
	if value != nil {
		// A method cannot have type parameters.
		if s != d.stream {
			d.stream = s
			d.encode = reflect.ValueOf(s).MethodByName("Encode")
		}
		if want := d.encode.Type().In(0); !reflect.TypeOf(value).AssignableTo(want) {
			return fmt.Errorf("topic %s has values of type %v, not %T", s.Name(), want, value)
		}
		results := d.encode.Call([]reflect.Value{reflect.ValueOf(value)})
		if err, _ := results[1].Interface().(error); err != nil {
			return err
		}
		encoded = results[0].Bytes()
	}
	route := lane.Route{Topic: s.Name(), Partition: lane.ByKey}
	d.broker.append(lane.Message{Route: &route, Meta: meta, Key: []byte(key), Value: encoded})
	return nil
}

// Now returns the time of the driver's clock. It starts on 1 January 2000, and only Advance moves
// it.
func (d *Driver) Now() time.Time { return d.broker.clock }

// Advance drains the topology, moves the clock, and drains again. Wall-time timers fire. An input
// that has been quiet for Options.Idle holds no watermark back, and its event time goes on by the
// rest of that time.
func (d *Driver) Advance(by time.Duration) {
	d.t.Helper()
	if by < 0 {
		d.t.Fatalf("the clock cannot go back by %v", -by)
	}
	d.Drain()
	d.broker.clock = d.broker.clock.Add(by)
	d.broker.nowMillis += by.Milliseconds()
	d.Drain()
}

// Drain runs the topology until every record is committed in every stage, and every timer that is
// due has fired.
func (d *Driver) Drain() {
	d.t.Helper()
	err := d.TryDrain()
	if panicked, ok := errors.AsType[*lane.PanicError](err); ok {
		d.t.Fatalf("%v\n%s", err, panicked.Stack)
	} else if err != nil {
		d.t.Fatal(err)
	}
}

// TryDrain is like Drain, but returns the error that would stop [topology.Topology.Run], or that
// of a function which Run would retry forever and which has failed 1,000 times in a row.
func (d *Driver) TryDrain() error {
	if d.lanes == nil {
		d.start()
	}
	// Each notice of an idle lane may have to follow one of every other, at each stage on its way.
	for round := 0; ; round++ {
		if err := d.settle(); err != nil {
			return err
		}
		idle := false
		for _, l := range d.lanes {
			idle = l.probe() || idle
			l.probed = l.probed && round < 2*len(d.plan.Stages)
		}
		if !idle || round == 2*len(d.plan.Stages) {
			return nil
		}
	}
}

func (d *Driver) start() {
	for _, stage := range d.plan.Stages {
		d.lanes = append(d.lanes, d.broker.newLanes(stage)...)
	}
	for _, g := range d.plan.Globals {
		ctx, stop := context.WithCancelCause(d.t.Context())
		g.Attach(ctx, func(err error) {
			d.failed = cmp.Or(d.failed, fmt.Errorf("table %s: %w", g.Topic, err))
			stop(err)
		})
		d.views = append(d.views, newView(g, d.broker.topic(g.Topic, defaultPartitions)))
	}
}

// settle takes steps until no lane has anything to do.
func (d *Driver) settle() error {
	var busy []*simulatedLane
	for d.failed == nil {
		for _, v := range d.views {
			v.refresh()
		}
		busy = slices.DeleteFunc(append(busy[:0], d.lanes...), (*simulatedLane).idle)
		if len(busy) == 0 {
			return nil
		}
		l := busy[d.broker.rand.IntN(len(busy))]
		if err := l.step(d.t.Context()); err != nil {
			return l.stage.Describe(l.partition, err)
		}
	}
	return d.failed
}
