package topology

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (s *site) growInput() {
	responses, err := s.admin.UpdatePartitions(s.Context(), 2, s.in.Name())
	check(s, err)
	check(s, responses.Error())
	s.client = s.newClient()
}

// trimInput removes the records before offset, as retention does.
func (s *site) trimInput(offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(s.in.Name(), 0, offset, -1)
	responses, err := s.admin.DeleteRecords(s.Context(), offsets)
	check(s, err)
	check(s, responses.Error())
}

func TestGrownInputOfATableIsRefused(t *testing.T) {
	s := newSite(t, 1)
	p := s.start(quick, s.count)
	p.wantLog("lane claimed")
	s.growInput()
	for _, err := range []error{p.wait(), s.start(Options{}, s.count).wait()} {
		wantError(t, err, "stage count", "has 2 partitions", "put a Between stream")
	}
}

func TestStatelessStageFollowsAGrownInput(t *testing.T) {
	s := newSite(t, 1)
	p := s.start(quick, func(t *Topology) {
		Stage(t, "copy", s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
			s.out.Send(tx, "", b.Records[0].Value)
			return nil
		})
	})
	p.wantLog("lane claimed")
	s.growInput()
	p.wantLog("partition=1")
	s.send(1, "a")
	s.wantOutput("a")
}

func TestChangedDefinitionIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	err := s.start(Options{}, func(t *Topology) {
		Stage(t, "count", s.in, Whole, func(*Tx[string], Batch[string]) error { return nil })
	}).wait()
	wantError(t, err, "stage count", "partition 0", "was integer and is now text", "new name")
	_, err = follow[string](s, Options{})
	wantError(t, err, "was integer and is now text")

	err = s.start(Options{}, func(t *Topology) {
		Stage(t, "count", Between[string](t, "in", 2), Whole, countKeys)
	}).wait()
	wantError(t, err, "Between asks for 2", "new names")

	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 2})
}

func TestRecreatedInputIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	p := s.start(quick, s.count)
	s.wantTable(counts{"a": 1})
	s.remove(s.in.Name())
	p.wantLog("no longer exists") // the lane does not make the broker create it
	s.create(s.in.Name(), 1)
	s.send(0, "b c d")
	wantError(t, p.wait(), "stage count", s.in.Name(), "new name")
	wantError(t, s.start(Options{}, s.count).wait(), "partition 0", "offset 1", "topic id")
	s.wantTable(counts{"a": 1})
}

// A running lane must not continue in another log. A new process starts over, without its snapshot.
func TestRecreatedLogIsNotContinued(t *testing.T) {
	s := newSite(t, 1)
	o := Options{SessionTimeout: quick.SessionTimeout, Dir: t.TempDir()}
	s.send(0, "a")
	p := s.start(o, s.count)
	p.wantMetric("table_keys", 1)
	s.remove(s.table)
	s.create(s.table, 1, "cleanup.policy=compact")
	s.send(0, "b")
	wantError(t, p.wait(), s.table, "deleted and created again")
	s.runUntil(o, counts{"a": 1, "b": 1})
}

// A consumer that starts first can make the broker create the topic with its defaults.
func TestLogWithRetentionIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.table, 1)
	wantError(t, s.start(Options{}, s.count).wait(), s.table, "cleanup.policy=compact")
}

func TestForeignKeyInALogIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	s.produce(&kgo.Record{Topic: s.table, Key: []byte("b"), Value: []byte("1")})
	wantError(t, s.start(Options{}, s.count).wait(), "another program writes there")
	_, err := follow[int](s, Options{})
	wantError(t, err, "another program writes there")
}

func TestTruncatedInputIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "expired a")
	s.trimInput(1) // a new stage starts at the first record there is
	s.runUntil(Options{}, counts{"a": 1})
	s.send(0, "b c")
	s.trimInput(3)
	err := s.start(Options{}, s.count).wait()
	wantError(t, err, "stage count", "partition 0", "offset 2", "retention", "SkipDeleted")
}

// The input ends with offsets that hold no committed record.
func TestIdleInputSurvivesRetention(t *testing.T) {
	s := newSite(t, 1)
	p := s.start(quick, s.count)
	s.transact("a", kgo.TryCommit)
	s.wantTable(counts{"a": 1})
	s.transact("aborted", kgo.TryAbort)
	eventually(t, 4, s.published)
	p.stop()
	s.trimInput(4)
	s.start(Options{}, s.count).wantLog("lane claimed")
	s.send(0, "b")
	s.wantTable(counts{"a": 1, "b": 1})
}

func TestTableCanBeTheInputOfAStage(t *testing.T) {
	s := newSite(t, 1)
	s.start(Options{}, func(t *Topology) {
		Stage(t, "first", s.in, Whole, countKeys)
		Stage(t, "count", Topic[string](s.name+"-first"), Whole, countKeys)
	})
	s.send(0, "a b")
	s.wantTable(counts{"a": 1, "b": 1})
	s.send(0, "-a")
	s.wantTable(counts{"b": 1})
}

func TestNewStreamOfAStageThatHasRunIsRefused(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	extended := func(t *Topology) {
		s.count(t)
		more := Between[string](t, "more", 1)
		t.SendsTo("count", more)
		Stage(t, "next", more, Whole, countKeys)
	}
	wantError(t, s.start(Options{}, extended).wait(), "stage next", "stage count has already sent")
	s.start(Options{}, func(t *Topology) {
		extended(t)
		t.StartAtEnd("next")
	}).wantLog("stage=next")
}

func TestNewWriterOfAStageThatHasRunIsRefused(t *testing.T) {
	s := newSite(t, 1)
	relay := func(name string) func(*Topology) {
		return func(t *Topology) {
			relayed := Bundled[string](t, "relayed", 1)
			Stage(t, name, s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
				for _, r := range b.Records {
					relayed.SendRecord(tx, r)
				}
				return nil
			})
			t.SendsTo(name, relayed)
			t.StartAt(name, time.Unix(1, 0))
			Stage(t, "count", relayed, Whole, countKeys)
		}
	}
	s.send(0, "a")
	p := s.start(Options{}, relay("old"))
	s.wantTable(counts{"a": 1})
	p.stop()
	wantError(t, s.start(Options{}, relay("new")).wait(), "stage new", "also rename count (")
	s.start(Options{}, func(t *Topology) {
		relay("new")(t)
		t.StartAtEnd("new")
	}).wantLog("stage=new")
	s.send(0, "b")
	s.wantTable(counts{"a": 1, "b": 1})
}
