//go:build bench && linux

package streams

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

// A bench is a broker with an input topic.
type bench struct {
	addr       string
	client     *kgo.Client
	partitions int
	jobs       int

	// The plain count of the input.
	records int
	words   map[string]int
}

func newBench(t *testing.T, partitions int) *bench {
	addr := brokertest.StartIn(t, t.TempDir(), "group.initial.rebalance.delay.ms=0").Addr()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(input.Name()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10*time.Millisecond))
	check(t, err)
	t.Cleanup(client.Close)
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), int32(partitions), 1,
		nil, input.Name())
	check(t, err)
	return &bench{addr: addr, client: client, partitions: partitions, words: map[string]int{}}
}

// sentence returns ten of about 1,000 words, some of which are much more common than others.
func sentence(i int) string {
	text := make([]byte, 0, 64)
	for j := range 10 {
		n := uint32(i*10+j) * 2654435761 >> 8
		text = strconv.AppendInt(append(text, " w"...), int64(n%1000*(n>>12%1000)/1000), 10)
	}
	return string(text[1:])
}

// uniqueWord returns a distinct word for each i, in scattered order.
func uniqueWord(i int) string { return fmt.Sprintf("key-%08x", uint32(i)*2654435761) }

// send appends text(0) to text(n-1) to the input.
func (b *bench) send(t *testing.T, n int, text func(int) string) {
	var written kgo.FirstErrPromise
	for i := range n {
		value := text(i)
		b.client.Produce(t.Context(), kgo.StringRecord(value), written.Promise())
		for word := range strings.SplitSeq(value, " ") {
			b.words[word]++
		}
	}
	b.records += n
	if err := written.Err(); err != nil {
		t.Error(err)
	}
}

// prepare gives j a new name and an empty directory.
func (b *bench) prepare(t *testing.T, j job) job {
	b.jobs++
	j.Name = fmt.Sprint(j.Program, b.jobs)
	j.Broker = b.addr
	j.Dir = t.TempDir()
	j.Partitions = b.partitions
	j.Profiles = *profiles
	if j.Streams {
		if kafkaJars == "" {
			t.Skip("KAFKA_JARS is not set")
		}
		j.compile(t)
	}
	return j
}

// stallTimeout is the longest wait for a result.
const stallTimeout = 90 * time.Second

// A result follows the committed table of a job.
type result struct {
	t       *testing.T
	client  *kgo.Client
	streams bool
	counts  map[string]int
	sum     int
	updated func(key string) // may be nil
}

// follow blocks until the job has created the topic of its table.
func (b *bench) follow(t *testing.T, j job) *result {
	topic := j.Name + "-counts"
	if j.Streams {
		topic += "-changelog"
	}
	if !poll(15*time.Millisecond, stallTimeout, func() bool {
		topics, err := kadm.NewClient(b.client).ListTopics(t.Context(), topic)
		return err == nil && topics.Has(topic)
	}) {
		t.Fatalf("topic %s was not created", topic)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(10*time.Millisecond))
	check(t, err)
	t.Cleanup(client.Close)
	return &result{t: t, client: client, streams: j.Streams, counts: map[string]int{}}
}

// read applies the next records, and reports whether any arrived within timeout.
func (r *result) read(timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
	defer cancel()
	fetches := r.client.PollFetches(ctx)
	if errors.Is(fetches.Err(), context.DeadlineExceeded) {
		return false
	}
	check(r.t, fetches.Err())
	for record := range fetches.RecordsAll() {
		if key := string(record.Key); key[0] != 0 {
			n := r.decode(record.Value)
			r.sum = r.sum + n - r.counts[key]
			r.counts[key] = n
			if r.updated != nil {
				r.updated(key)
			}
		}
	}
	return true
}

func (r *result) decode(value []byte) int {
	if r.streams {
		return int(binary.BigEndian.Uint64(value))
	}
	n, err := strconv.Atoi(string(bytes.TrimLeft(value, "0")))
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

// await blocks until the counts add up to at least sum, and returns the time.
func (r *result) await(sum int) time.Time {
	for r.sum < sum {
		if !r.read(stallTimeout) {
			r.t.Fatalf("the counts stay at a sum of %d, want %d", r.sum, sum)
		}
	}
	return time.Now()
}

// verify compares the table with want once it is quiet, since a duplicate may arrive late.
func (r *result) verify(want map[string]int) {
	for r.read(300 * time.Millisecond) {
	}
	for key, n := range want {
		if r.counts[key] != n {
			r.t.Fatalf("the count of %q is %d, want %d", key, r.counts[key], n)
		}
	}
	if len(r.counts) != len(want) {
		r.t.Fatalf("the table has %d keys, want %d", len(r.counts), len(want))
	}
}
