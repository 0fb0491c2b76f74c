package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// brisk shortens heartbeats and maintenance, for tests in which an expired session does no harm.
var quick = Options{SessionTimeout: 400 * time.Millisecond}

func TestTwoStagesCountCommittedInputOnce(t *testing.T) {
	s := newSite(t, 2)
	define := func(t *Topology) {
		routed := Between[string](t, "routed", 3)
		Stage(t, "route", s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
			for _, r := range b.Records {
				routed.Send(tx, r.Key, r.Value)
			}
			return nil
		})
		Stage(t, "count", routed, Whole, countKeys)
	}
	s.transact("a aborted", kgo.TryAbort)
	s.transact("a b c", kgo.TryCommit)
	s.send(1, strings.Repeat("a b ", 50))
	p := s.start(Options{Records: 7}, define)
	s.wantTable(counts{"a": 51, "b": 51, "c": 1})
	p.stop()
	s.send(0, "a d")
	s.start(Options{}, define)
	s.wantTable(counts{"a": 52, "b": 51, "c": 1, "d": 1})
}

func TestRunWaitsForItsInput(t *testing.T) {
	s := newSite(t, 0)
	s.start(Options{}, s.count).wantLog("does not exist; create it")
	s.create(s.in.Name(), 1)
	s.send(0, "a")
	s.wantTable(counts{"a": 1})
}

func TestAnyConsumerCanReadATable(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.start(Options{}, s.count)
	records := s.read(s.table, 5)
	for i, key := range []string{"\x00claim", "\x00type", "\x00batch", "a", "\x00batch"} {
		equal(t, string(records[i].Key), key)
	}
	equal(t, string(records[3].Value), "1")
	equal(t, len(records[3].Headers), 0)
}

func TestEmptyKeysAndValuesAreNotNull(t *testing.T) {
	s := newSite(t, 1)
	s.produce(&kgo.Record{Topic: s.in.Name(), Value: []byte{}})
	s.start(Options{}, func(t *Topology) {
		Stage(t, "count", s.in, Whole, func(tx *Tx[string], b Batch[string]) error {
			if r := b.Records[0]; !r.Tombstone {
				tx.Put(r.Key, r.Value)
			}
			return nil
		})
	}).wantMetric("records_total", 1)
	view, err := follow[string](s, Options{})
	check(t, err)
	equal(t, maps.Collect(view.All("")), map[string]string{"": ""})
}

func TestSendSelectsPartitionAndTime(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.out.Name(), 3)
	began := time.Now().Truncate(time.Millisecond)
	at := began.Add(-time.Hour)
	s.send(0, "a")
	s.start(Options{}, func(t *Topology) {
		fan := Between[string](t, "fan", 2)
		Stage(t, "count", s.in, Whole, func(tx *Tx[None], _ Batch[string]) error {
			for _, key := range []string{"", "a", "b", "c", "a longer key"} {
				s.out.Send(tx, key, "now")
				s.out.SendAt(tx, key, "then", at)
			}
			s.out.Broadcast(tx, "k", "all")
			fan.Broadcast(tx, "k", "all")
			return nil
		})
	})
	reached := map[int32]int{}
	for _, r := range append(s.read(s.out.Name(), 13), s.read(s.name+"-fan", 2)...) {
		if string(r.Value) == "all" {
			reached[r.Partition]++
			continue
		}
		equal(t, int(r.Partition), kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(r, 3))
		equal(t, r.Timestamp.Equal(at), string(r.Value) == "then")
		equal(t, r.Timestamp.Before(began), string(r.Value) == "then")
	}
	equal(t, reached, map[int32]int{0: 2, 1: 2, 2: 1})
}

func TestDeadLettersAndMetrics(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "1 x 13 2")
	p := s.start(Options{DeadLetters: true, Attempts: 1, Records: 1}, func(t *Topology) {
		Stage(t, "count", Topic[int](s.in.Name()),
			func(_ context.Context, b Batch[int]) (sum int, _ error) {
				for _, r := range b.Records {
					sum += r.Value
					if r.Value == 13 {
						return 0, errors.New("unlucky")
					}
				}
				return sum, nil
			},
			func(tx *Tx[int], sum int) error {
				tx.Put("sum", tx.Get("sum")+sum)
				return nil
			})
	})
	s.wantTable(counts{"sum": 3})
	dead := s.read(s.table+"-dead", 2)
	equal(t, string(dead[0].Value), "x")
	equal(t, fmt.Sprintf("%s %s %s", dead[1].Key, dead[1].Value, dead[1].Headers),
		"13 13 [{error unlucky} {topic "+s.in.Name()+"} {partition 0} {offset 2} {batch 3}]")
	for name, want := range map[string]float64{
		"batches_total": 4, "records_total": 2, "failed_attempts_total": 3, "dead_letters_total": 2,
		"batches_in_flight": 0, "lag_records": 0, "table_keys": 1, "table_bytes": 4,
		"claims_total": 1, "restored_records_total": 1,
	} {
		p.wantMetric(name, want)
	}
	for _, name := range []string{"process", "commit", "restore"} {
		equal(t, p.metric(name+"_seconds_total") > 0, true)
	}
	p.stop()
	equal(t, p.metric("batches_total"), 0)
}

// published returns the group's offset in partition 0 of the input.
func (s *site) published() int64 {
	offsets, _ := s.admin.FetchOffsets(s.Context(), s.name)
	return offsets[s.in.Name()][0].At
}

func TestOffsetsArePublishedButNotTrusted(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a a")
	s.runUntil(Options{}, counts{"a": 2})
	equal(t, s.published(), 2)
	_, err := s.admin.DeleteGroup(t.Context(), s.name)
	check(t, err)
	s.send(0, "b")
	s.start(quick, s.count)
	eventually(t, 3, s.published)
	s.wantTable(counts{"a": 2, "b": 1})
}

func TestRecordThatTheBrokerCannotTakeStopsRun(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.out.Name(), 1, "max.message.bytes=1000")
	s.send(0, "a")
	for _, c := range []struct {
		topic string
		size  int
		want  string
	}{
		{s.out.Name(), 2000, "max.message.bytes"},
		{s.out.Name(), 2 << 20, "max.message.bytes"},
		{"no spaces", 1, "no spaces"},
	} {
		err := s.start(Options{}, func(t *Topology) {
			Stage(t, "count", s.in, Whole, func(tx *Tx[int], b Batch[string]) error {
				Topic[[]byte](c.topic).Send(tx, "k", make([]byte, c.size))
				return countKeys(tx, b)
			})
		}).wait()
		wantError(t, err, "stage count", "partition 0", "offset 0", c.want)
	}
	s.wantTable(counts{})
}

type bytePool struct{}

func (bytePool) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte { return nil }
func (bytePool) PutDecompressBytes([]byte)                                  {}

func TestClientPoolsAreRefused(t *testing.T) {
	s := newSite(t, 1)
	o := Options{Client: []kgo.Opt{kgo.WithPools(bytePool{})}}
	wantError(t, s.start(o, s.count).wait(), "remove kgo.WithPools")
	_, err := follow[int](s, o)
	wantError(t, err, "remove kgo.WithPools")
}

func TestBrokerOutageCostsOnlyTime(t *testing.T) {
	brokertest.NeedOwn(t)
	t.Parallel()
	s := newSiteOn(t, startBroker(t), 1)
	f := s.freezeAt(kmsg.EndTxn)
	p := s.start(Options{Client: f.options}, s.echo)
	s.send(0, "a")
	p.wantMetric("records_total", 1)
	view, err := follow[int](s, Options{})
	check(t, err)
	f.armed.Store(true)
	s.send(0, "b")
	await(t, f.frozen)
	s.broker.Kill()
	f.thaw()
	late := s.start(Options{}, s.echo)
	late.wantLog("cannot start yet")
	late.stop()
	s.broker.Restart()
	s.send(0, "c")
	s.wantOutput("a b c")
	eventually(t, counts{"a": 1, "b": 1, "c": 1}, func() counts {
		return maps.Collect(view.All(""))
	})
}

func TestRunStopsDuringABrokerOutage(t *testing.T) {
	brokertest.NeedOwn(t)
	slow(t)
	t.Parallel()
	s := newSiteOn(t, startBroker(t), 1)
	f := s.freezeAt(kmsg.EndTxn)
	p := s.start(Options{Client: f.options}, s.count)
	p.wantLog("lane claimed")
	f.armed.Store(true)
	s.send(0, "a")
	await(t, f.frozen)
	s.broker.Kill()
	f.thaw()
	began := time.Now()
	p.stop()
	if time.Since(began) > 8*time.Second {
		t.Errorf("Run took %v to stop", time.Since(began))
	}
}
