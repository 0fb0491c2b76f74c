package txncoordinator

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/coordinator/coordinatortest"
)

// clockHarness drives a machine without a shard, so that a test can step the wall clock
// independently of the monotonic clock.
type clockHarness struct {
	t       *testing.T
	m       *Machine
	now     time.Time
	log     []coordinator.Record
	replies int
}

var noCaller coordinator.Token

// newClockHarness begins a transaction "a" with a timeout of one minute.
func newClockHarness(t *testing.T) *clockHarness {
	c := &clockHarness{t: t, now: time.Now()}
	c.restart()
	c.apply(c.m.InitProducerID(c.now, noCaller, InitProducerID{"a", 60000, NoProducer, 0}))
	c.advance(5 * time.Second)
	c.add(0)
	return c
}

func (c *clockHarness) restart() {
	c.m = New(Options{
		NextProducerID: func() (int64, error) { return 1, nil },
		Settings: func() Settings {
			return Settings{2, time.Second, 10 * time.Minute, time.Second}
		},
	})
	c.replay(0)
	c.apply(c.m.Recover(c.now))
}

func (c *clockHarness) replay(from int) {
	for i, r := range c.log[from:] {
		if err := c.m.Replay(int64(from+i), r); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *clockHarness) apply(out coordinator.Output) {
	for _, r := range out.Batch.Records {
		c.log = append(c.log, coordinator.Record{Key: r.Key, Value: r.Value})
		c.replay(len(c.log) - 1)
	}
	c.replies += len(out.Replies)
	for _, next := range out.Next {
		c.apply(next(c.now))
	}
}

func (c *clockHarness) add(partition int32) {
	c.apply(c.m.AddPartitions(c.now, noCaller, AddPartitions{
		"a", Producer{1, 0}, Partitions{{"t", []int32{partition}}}, 2, 0, false, 0,
	}))
}

func (c *clockHarness) step(d time.Duration) { c.now = coordinatortest.StepWallClock(c.now, d) }

func (c *clockHarness) advance(d time.Duration) {
	for range d / time.Second {
		c.now = c.now.Add(time.Second)
		c.apply(c.m.Tick(c.now))
	}
}

// expectStateFor checks that "a" stays in state for d and leaves it within the next second.
func (c *clockHarness) expectStateFor(state kmsg.TransactionState, d time.Duration) {
	c.t.Helper()
	c.advance(d)
	if c.m.counts[state] != 1 {
		c.t.Fatalf("%v ended before %v", state, d)
	}
	c.advance(time.Second)
	if c.m.counts[state] != 0 {
		c.t.Fatalf("%v outlasted %v", state, d)
	}
}

func TestWallClockStepMovesNoDeadline(t *testing.T) {
	for _, step := range []time.Duration{0, time.Hour, -time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			c := newClockHarness(t)
			a := c.m.txns["a"]
			began := c.now
			c.advance(20 * time.Second)
			c.step(step)
			c.add(1)
			if a.startMillis != began.UnixMilli() || a.updateMillis != c.now.UnixMilli() {
				t.Errorf("timestamps do not follow the wall clock: %+v", a.metadata)
			}
			oldest := c.m.Summarize(c.now, noCaller).Replies[0].Value.(Summary).OldestStart
			if age := c.now.Sub(oldest); age != 20*time.Second {
				t.Errorf("oldest transaction is %v old", age)
			}
			for limit, want := range map[time.Duration]int{
				19 * time.Second: 1, 20 * time.Second: 0,
			} {
				rows := c.m.List(c.now, noCaller, Filter{LongerThan: limit}).Replies[0].Value
				if got := len(rows.([]kmsg.ListTransactionsResponseTransactionState)); got != want {
					t.Errorf("%d transactions are older than %v", got, limit)
				}
			}
			c.expectStateFor(Ongoing, 40*time.Second)

			c.replies = 0
			c.apply(c.m.InitProducerID(c.now, noCaller, InitProducerID{
				"a", 60000, NoProducer, 2 * time.Second,
			}))
			c.step(step)
			for want := range 2 {
				c.advance(time.Second)
				if c.replies != want {
					t.Errorf("%d replies after %ds of a wait of 2s", c.replies, want+1)
				}
			}

			c.apply(c.m.Marked(c.now, c.m.markersOf(a.id, &a.metadata), a.partitions))
			c.step(step)
			c.expectStateFor(CompleteAbort, 10*time.Minute-time.Second)
		})
	}
}

// A load has only wall-clock timestamps. A future timestamp must not extend a transaction's
// timeout.
func TestLoadDerivesDeadlinesFromTimestamps(t *testing.T) {
	for step, left := range map[time.Duration]time.Duration{
		0: 40 * time.Second, time.Hour: 0, -time.Hour: time.Minute,
	} {
		t.Run(step.String(), func(t *testing.T) {
			c := newClockHarness(t)
			c.advance(20 * time.Second)
			c.step(step)
			c.restart()
			c.step(2 * time.Hour)
			c.expectStateFor(Ongoing, left)
		})
	}
}
