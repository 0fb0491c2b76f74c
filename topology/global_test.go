package topology

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// enrich sends the row of each key to the output.
func (s *site) enrich(rows string, view **View[int]) func(*Topology) {
	return func(t *Topology) {
		*view = Global(t, Topic[int](rows))
		lookUp := mapRecords(func(r Record[string]) string {
			return fmt.Sprint((*view).Get(r.Key))
		})
		Stage(t, "count", s.in, lookUp, func(tx *Tx[None], values []string) error {
			for _, v := range values {
				s.out.Send(tx, "", v)
			}
			return nil
		})
	}
}

func row(topic string, partition int32, key string, value any) *kgo.Record {
	r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key)}
	if value != nil {
		r.Value = fmt.Append(nil, value)
	}
	return r
}

func TestGlobalIsLoadedBeforeTheFirstRecord(t *testing.T) {
	const n = 50_000
	s := newSite(t, 1)
	rows := s.name + "-rows"
	s.create(rows, 2, "cleanup.policy=compact")
	s.create(s.out.Name(), 1)
	var records []*kgo.Record
	for i := range n {
		records = append(records, row(rows, int32(i%2), fmt.Sprint(i), i))
	}
	s.produce(append(records, row(rows, 1, "7", nil), row(rows, 0, "\x00binary", 5))...)
	s.send(0, "49999 49998 7 8")
	var view *View[int]
	s.start(Options{SessionTimeout: time.Second}, s.enrich(rows, &view))
	s.wantOutput("49999 49998 0 8")
	check(t, view.Wait(t.Context()))
	equal(t, view.Get("\x00binary"), 5)

	// A key that an added partition has taken over has its new value.
	_, err := s.admin.UpdatePartitions(t.Context(), 7, rows)
	check(t, err)
	client := s.newClient()
	for partition := range int32(5) {
		check(t, client.ProduceSync(t.Context(), row(rows, partition+2, "8", 80)).FirstErr())
	}
	eventually(t, 80, func() int { return view.Get("8") })
}

func TestGlobalWithABadRowStopsBeforeTheBatchCommits(t *testing.T) {
	s := newSite(t, 1)
	rows := s.name + "-rows"
	s.create(rows, 1, "cleanup.policy=compact")
	s.create(s.out.Name(), 1)
	s.produce(row(rows, 0, "a", "text"))
	s.send(0, "a")
	var view *View[int]
	wantError(t, s.start(Options{}, s.enrich(rows, &view)).wait(), "table "+rows, `key "a"`)
	s.produce(row(rows, 0, "a", 1))
	s.start(Options{}, s.enrich(rows, &view))
	s.wantOutput("1")
}

func TestRunWaitsForTheTopicOfAGlobal(t *testing.T) {
	s := newSite(t, 1)
	var view *View[int]
	p := s.start(Options{}, s.enrich(s.name+"-rows", &view))
	p.wantLog("the topic does not exist; create it")
	equal(t, strings.Contains(p.log.String(), "lane claimed"), false)
}

func mapRecords[V, W any](f func(Record[V]) W) func(context.Context, Batch[V]) ([]W, error) {
	return func(_ context.Context, b Batch[V]) (all []W, _ error) {
		for _, r := range b.Records {
			all = append(all, f(r))
		}
		return all, nil
	}
}

func TestViewsOfOneTopicShareItsCopy(t *testing.T) {
	s := newSite(t, 1)
	rows := s.name + "-rows"
	s.create(rows, 1, "cleanup.policy=compact")
	s.produce(row(rows, 0, "a", 1))
	var numbers *View[int]
	var texts *View[string]
	s.start(Options{}, func(t *Topology) {
		s.count(t)
		numbers = Global(t, Topic[int](rows))
		texts = Global(t, Topic[string](rows))
	})
	check(t, texts.Wait(t.Context()))
	equal(t, []any{numbers.Get("a"), texts.Get("a")}, []any{1, "1"})
	equal(t, (*numbers.partitions.Load())[0] == (*texts.partitions.Load())[0], true)
}
