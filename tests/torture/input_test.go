//go:build torture && linux

package torture

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const inputPartitions = 3

type example struct {
	name, input string
	records     int // per partition and second; enough to reach every later lane
	generate    func(random *rand.Rand, n int) string
}

var examples = []example{
	{"globalcount", "globalcount-chunks", 1, newSentence},
	{"wordcount", "sentences", 1, newSentence},
	{"bank", "transfers", 6, newTransfer},
	{"filecount", "events", 2, func(_ *rand.Rand, n int) string { return strconv.Itoa(n) }},
}

// newSentence draws words evenly, so that the top ten keep changing.
func newSentence(random *rand.Rand, _ int) (sentence string) {
	for range 10 {
		sentence += fmt.Sprintf("w%d ", random.IntN(200))
	}
	return sentence
}

type transfer struct {
	ID, From, To string
	Amount       int
}

// newTransfer starts with deposits. From then on the bank's money is constant. One in 50
// cannot be decoded.
func newTransfer(random *rand.Rand, n int) string {
	const accounts = 40
	v := transfer{ID: strconv.Itoa(n), To: fmt.Sprint("a", n), Amount: 1000}
	if n >= accounts {
		v.From = fmt.Sprint("a", random.IntN(accounts))
		v.To = fmt.Sprint("a", random.IntN(accounts))
		v.Amount = random.IntN(600) - 10
	}
	text, _ := json.Marshal(v)
	if n%50 == 49 {
		text = text[1:]
	}
	return string(text)
}

// feeder writes the input of all examples.
type feeder struct {
	t         *testing.T
	client    *kgo.Client
	stopTicks func()

	mu   sync.Mutex
	sent map[string][]string // values by topic; guarded by mu until stop returns
}

func startFeeder(t *testing.T, addr string) *feeder {
	f := &feeder{t: t, sent: map[string][]string{}}
	f.client = newClient(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	topics := []string{"rejected"}
	for _, e := range examples {
		topics = append(topics, e.input)
	}
	admin := kadm.NewClient(f.client)
	created, err := admin.CreateTopics(t.Context(), inputPartitions, -1, nil, topics...)
	must(t, cmp.Or(err, created.Error()))
	f.stopTicks = background(t, func(ctx context.Context) {
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			f.feed(examples)
		}
	})
	return f
}

func (f *feeder) feed(examples []example) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range examples {
		for range e.records * inputPartitions {
			n := len(f.sent[e.input])
			value := e.generate(rand.New(rand.NewPCG(*seed, uint64(n))), n)
			f.sent[e.input] = append(f.sent[e.input], value)
			r := kgo.StringRecord(value)
			r.Topic = e.input
			r.Partition = int32(n % inputPartitions)
			f.client.Produce(f.t.Context(), r, func(r *kgo.Record, err error) {
				if err != nil && f.t.Context().Err() == nil {
					violation(f.t, "write to %s: %v", r.Topic, err)
				}
			})
		}
	}
}

// burst keeps the lanes busy for 20 ms plus extra, so that a fault finds open transactions.
func (f *feeder) burst(examples []example, extra time.Duration) {
	end := time.After(20*time.Millisecond + extra)
	tick := time.Tick(4 * time.Millisecond)
	for {
		select {
		case <-tick:
			f.feed(examples)
		case <-end:
			return
		}
	}
}

func (f *feeder) stop() {
	f.stopTicks()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	if err := f.client.Flush(ctx); err != nil {
		violation(f.t, "write the last input: %v", err)
	}
}
