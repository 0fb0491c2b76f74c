//go:build torture && linux

package torture

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	maxIdle = 15 * time.Second

	progressKey = "\x00batch"
	claimKey    = "\x00claim"

	deadLetters = "bank-route-dead"
)

type partition struct {
	topic string
	index int32
}

func (p partition) String() string { return fmt.Sprintf("%s/%d", p.topic, p.index) }

type transaction struct {
	producer int64
	epoch    int16
}

type record struct {
	key, value string
	offset     int64
	by         transaction
}

type progress struct{ ID, Next int64 }

// history is everything that was committed, as read during the run.
type history struct {
	records map[partition][]record
	files   [inputPartitions][]string // successive names of filecount's entries
	aborts  map[string]int            // abort markers by topic
}

// lane is the latest progress of a lane.
type lane struct {
	progress
	input    partition
	written  time.Time // timestamp of the last batch
	seen     time.Time // when it was read, on the broker's clock
	reported bool      // the current idle time is a known violation
}

// observer records the history and checks liveness.
type observer struct {
	t      *testing.T
	dir    string
	broker *broker
	client *kgo.Client
	topics []string
	stop   func()

	mu      sync.Mutex // guards the fields below until stop returns
	history *history
	lanes   map[partition]*lane
	read    map[partition]int64      // next offset
	longest map[string]time.Duration // idle time by stage
	timing  bool                     // idle times count
}

func startObserver(t *testing.T, dir string, b *broker) *observer {
	o := &observer{
		t: t, dir: dir, broker: b, topics: []string{"rejected", deadLetters},
		history: &history{records: map[partition][]record{}, aborts: map[string]int{}},
		lanes:   map[partition]*lane{}, read: map[partition]int64{},
		longest: map[string]time.Duration{},
	}
	for _, s := range stages {
		o.topics = append(o.topics, s.log, s.input)
		for i := range s.lanes {
			o.lanes[partition{s.log, i}] = &lane{input: partition{s.input, i}, seen: b.now()}
		}
	}
	o.client = newClient(t, b.addr, kgo.ConsumeTopics(o.topics...), kgo.KeepControlRecords(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.MetadataMaxAge(time.Second))
	o.stop = background(t, func(ctx context.Context) {
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; {
			<-tick
			o.poll(ctx)
		}
	})
	return o
}

func (o *observer) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	fetches := o.client.PollFetches(ctx)
	fetches.EachError(func(topic string, index int32, err error) {
		if topic != "" {
			logf(o.t, "read %v: %v", partition{topic, index}, err)
		}
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timing {
		o.checkIdleLocked()
	}
	fetches.EachRecord(o.addLocked)
	for i, names := range o.history.files {
		// A listing that races with a rename may show both names, or none.
		entries, _ := os.ReadDir(filepath.Join(o.dir, "counts", strconv.Itoa(i)))
		if len(entries) == 1 && (names == nil || names[len(names)-1] != entries[0].Name()) {
			o.history.files[i] = append(names, entries[0].Name())
		}
	}
}

func (o *observer) checkIdleLocked() {
	for p, l := range o.lanes {
		idle := o.broker.now().Sub(l.seen).Round(time.Millisecond)
		o.longest[p.topic] = max(o.longest[p.topic], idle)
		if idle > maxIdle && !l.reported {
			l.reported = true
			violation(o.t, "%v is idle for over %v after batch %d", p, maxIdle, l.ID)
		}
	}
}

func (o *observer) addLocked(r *kgo.Record) {
	p := partition{r.Topic, r.Partition}
	o.read[p] = r.Offset + 1
	if r.Attrs.IsControl() {
		if string(r.Key) == "\x00\x00\x00\x00" {
			o.history.aborts[r.Topic]++
		}
		return
	}
	o.history.records[p] = append(o.history.records[p], record{
		string(r.Key), string(r.Value), r.Offset, transaction{r.ProducerID, r.ProducerEpoch},
	})
	if l := o.lanes[p]; l != nil && string(r.Key) == progressKey {
		before := l.ID
		l.progress = decode[progress](o.t, string(r.Value))
		if l.ID > before {
			if idle := o.broker.now().Sub(l.seen); o.timing && idle > maxIdle*3/4 {
				logf(o.t, "%v was idle for %v", p, idle.Round(time.Millisecond))
			}
			l.written = r.Timestamp
			l.seen = o.broker.now()
			l.reported = false
		}
	}
}

func (o *observer) allCommittedSince(since time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range o.lanes {
		if l.written.Before(since) {
			return false
		}
	}
	return true
}

func (o *observer) beginLiveness() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.timing = true
}

// endLiveness must be called before the input ends.
func (o *observer) endLiveness() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.timing = false
	logf(o.t, "longest idle times: %v", o.longest)
}

// drained reports whether the lanes have consumed all of the history, and the history is complete.
func (o *observer) drained() bool {
	o.mu.Lock()
	done := true
	read := maps.Clone(o.read)
	for _, l := range o.lanes {
		input := o.history.records[l.input]
		done = done && len(input) > 0 && input[len(input)-1].offset < l.Next
	}
	o.mu.Unlock()
	ends, err := kadm.NewClient(o.client).ListEndOffsets(o.t.Context(), o.topics...)
	ends.Each(func(end kadm.ListedOffset) {
		done = done && end.Err == nil && end.Offset == read[partition{end.Topic, end.Partition}]
	})
	return done && err == nil
}

func decode[V any](t *testing.T, text string) (v V) {
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		violation(t, "value %q: %v", text, err)
	}
	return v
}
