package topology

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/testbroker"
	"oncelog/tests/brokertest"
)

// newCrashSite returns a site whose broker loses what it has not synced when it crashes.
func newCrashSite(t *testing.T) (*site, *testbroker.Broker) {
	t.Parallel()
	broker := testbroker.New(t, testbroker.Settings("group.min.session.timeout.ms=100"))
	return newSiteAt(t, broker.Addr(), 1), broker
}

// sum adds up the numbers that add sends.
func (s *site) sum(t *Topology) {
	Stage(t, "count", Topic[int](s.in.Name()), Whole, func(tx *Tx[int], b Batch[int]) error {
		for _, r := range b.Records {
			tx.Put(r.Key, tx.Get(r.Key)+r.Value)
		}
		return nil
	})
}

// add uses a new client, whose producer no crash has affected.
func (s *site) add(key string, n int) {
	s.Helper()
	s.client = s.newClient()
	s.produce(&kgo.Record{Topic: s.in.Name(), Key: []byte(key), Value: []byte(strconv.Itoa(n))})
}

func TestTableOfALogThatWentBackIsReadAgain(t *testing.T) {
	for _, kind := range []string{"snapshot", "disk", "view"} {
		t.Run(kind, func(t *testing.T) {
			s, broker := newCrashSite(t)
			first := Options{Dir: t.TempDir(), OnDisk: kind == "disk", SessionTimeout: time.Second}
			run := func(o Options, key string, n int, want counts) {
				p := s.start(o, s.sum)
				s.add(key, n)
				s.wantTable(want)
				p.stop()
			}
			s.add("a", 1)
			run(first, "b", 1, counts{"a": 1, "b": 1})
			broker.Restart()
			run(first, "a", 100, counts{"a": 101, "b": 1})
			broker.Crash()
			for n := 2; n <= 4; n++ {
				run(Options{SessionTimeout: time.Second}, "b", 1, counts{"a": 1, "b": n})
			}
			if kind == "view" {
				view, err := follow[int](s, first)
				check(t, err)
				equal(t, maps.Collect(view.All("")), counts{"a": 1, "b": 4})
				return
			}
			run(first, "a", 1, counts{"a": 2, "b": 4})
		})
	}
}

func TestRunningLaneAndViewsNoticeAPowerFailure(t *testing.T) {
	s, broker := newCrashSite(t)
	var global *View[int]
	s.start(Options{SessionTimeout: time.Second}, func(t *Topology) {
		s.sum(t)
		global = Global(t, Topic[int](s.table))
	})
	view, err := follow[int](s, Options{})
	check(t, err)
	wantAll := func(want counts) {
		t.Helper()
		s.wantTable(want)
		eventually(t, want, func() counts { return maps.Collect(view.All("")) })
		eventually(t, want, func() counts { return maps.Collect(global.All("")) })
	}
	s.add("a", 1)
	wantAll(counts{"a": 1})
	broker.Restart()
	s.add("c", 100)
	wantAll(counts{"a": 1, "c": 100})
	broker.Crash()
	for range 3 {
		s.add("a", 1)
	}
	wantAll(counts{"a": 4})
}

// A guardedTarget stores what the guide's statement does.
type guardedTarget struct {
	mu    sync.Mutex
	batch int64
	keys  string
}

func (g *guardedTarget) define(s *site, checks bool) func(*Topology) {
	return func(t *Topology) {
		Outside(t, "count", s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
			g.mu.Lock()
			defer g.mu.Unlock()
			for i := 0; i < len(b.Records) && g.batch < tx.ID; i++ {
				g.keys += b.Records[i].Key
			}
			g.batch = max(g.batch, tx.ID)
			return nil
		})
		if checks {
			t.LastBatch("count", func(context.Context, int32) (int64, error) {
				g.mu.Lock()
				defer g.mu.Unlock()
				return g.batch, nil
			})
		}
	}
}

func (g *guardedTarget) want(s *site, keys string) {
	s.Helper()
	eventually(s, keys, func() string {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.keys
	})
}

func TestOutsideDropsNothingAfterARestore(t *testing.T) {
	for _, checks := range []bool{false, true} {
		t.Run(strconv.FormatBool(checks), func(t *testing.T) {
			t.Parallel()
			bucket := "file:" + t.TempDir()
			old := startBroker(t, "remote.log.storage.url="+bucket)
			s := newSiteOn(t, old, 1)
			target := new(guardedTarget)
			p := s.start(Options{}, target.define(s, checks))
			command := func(line string, args ...string) {
				_, err := brokertest.Command{Line: line, Args: args, Timeout: maxWait}.Try(t, 0)
				check(t, err)
			}
			for i, key := range "abcde" {
				s.send(0, string(key))
				target.want(s, "abcde"[:i+1])
				if key == 'b' {
					command("backup now", "--bootstrap-server", s.addr)
				}
			}
			p.stop()

			dir := t.TempDir()
			command("restore " + bucket + " --set log.dirs=" + filepath.Join(dir, "data"))
			s.moveTo(brokertest.StartIn(t, dir, brokerSettings...).Addr())
			s.send(0, "x")
			wantError(t, s.start(Options{}, target.define(s, checks)).wait(), "Options.SkipIDs")
			p = s.start(Options{SkipIDs: true}, target.define(s, checks))
			target.want(s, "abcdex")
			p.stop()
			s.start(Options{}, target.define(s, checks))
			s.send(0, "y")
			target.want(s, "abcdexy")
		})
	}
}

func TestOutsideDropsNothingAfterAPowerFailure(t *testing.T) {
	s, broker := newCrashSite(t)
	target := new(guardedTarget)
	o := Options{SessionTimeout: time.Second}
	p := s.start(o, target.define(s, false))
	s.send(0, "a")
	target.want(s, "a")
	p.stop()
	broker.Restart()
	p = s.start(o, target.define(s, false))
	s.add("b", 0)
	target.want(s, "ab")
	p.stop()
	broker.Crash()
	s.add("x", 0)
	s.add("y", 0)
	wantError(t, s.start(o, target.define(s, false)).wait(), "the input has gone back",
		"offsets 1 to 1")
	o.SkipDeleted = true
	s.start(o, target.define(s, false))
	target.want(s, "abxy")
}

func TestDeletedInputStopsEvenALaneThatHasNeverRead(t *testing.T) {
	s := newSite(t, 1)
	p := s.start(Options{}, s.count)
	p.wantMetric("claims_total", 1)
	p.stop()
	s.send(0, "a b")
	s.trimInput(1)
	wantError(t, s.start(Options{}, s.count).wait(), "offsets 0 to 0", "Options.SkipDeleted")
}

func TestSkipDeletedKeepsTheTable(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 1})
	s.send(0, "b c a")
	s.trimInput(3)
	p := s.start(Options{SkipDeleted: true}, s.count)
	s.wantTable(counts{"a": 2})
	p.wantMetric("skipped_offsets_total", 2)
	p.wantLog("the unread offsets 1 to 2")
}

func TestNewStageStartsAtATime(t *testing.T) {
	s := newSite(t, 2)
	records := append(s.records(0, "a b c"), s.records(1, "d")...)
	for i, seconds := range []int64{1, 2, 3, 1} {
		records[i].Timestamp = time.Unix(seconds, 0)
	}
	s.produce(records...)
	p := s.start(Options{}, func(t *Topology) {
		s.count(t)
		t.StartAt("count", time.Unix(2, 0))
	})
	p.wantMetric("claims_total", 2)
	s.send(1, "e")
	s.wantTable(counts{"b": 1, "c": 1, "e": 1})
}

func TestNewStageStartsAtTheEndOnlyOnce(t *testing.T) {
	s := newSite(t, 2)
	s.create(s.out.Name(), 1)
	define := func(t *Topology) {
		Stage(t, "count", s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
			for _, r := range b.Records {
				s.out.SendRecord(tx, r)
			}
			return nil
		})
		t.StartAtEnd("count")
	}
	s.send(0, "old")
	s.send(1, "old")
	p := s.start(Options{}, define)
	p.wantMetric("claims_total", 2)
	p.stop()
	_, err := s.admin.UpdatePartitions(t.Context(), 3, s.in.Name())
	check(t, err)
	s.client = s.newClient()
	s.send(1, "new")
	s.send(2, "new")
	p = s.start(Options{}, define)
	p.wantMetric("records_total", 2)
	s.wantOutput("new new")
}

func TestFileOfTheFirstReleaseIsReadAgainOnce(t *testing.T) {
	s := newSite(t, 1)
	s.send(0, "a b")
	o := Options{Dir: t.TempDir()}
	s.runUntil(Options{}, counts{"a": 1, "b": 1})
	check(t, os.Mkdir(filepath.Join(o.Dir, s.table), 0o700))
	writeFile(t, filepath.Join(o.Dir, s.table, "0.snapshot"), []byte(goldenSnapshot))
	s.send(0, "a")
	s.runUntil(o, counts{"a": 2, "b": 1})
	s.start(o, s.count).wantMetric("restored_records_total", 2) // the progress and the claim
}

// The client would continue at its offset if the topic had grown past it when the client is back.
func TestGlobalOfATopicThatWentBackIsReadAgain(t *testing.T) {
	s, broker := newCrashSite(t)
	rows := s.name + "-rows"
	s.create(rows, 1, "cleanup.policy=compact")
	s.create(s.out.Name(), 1)
	broker.Restart()
	s.client = s.newClient()
	s.produce(row(rows, 0, "lost", 1))
	var view *View[int]
	var away sync.RWMutex
	pause := intercept(func(kmsg.Key) bool {
		away.RLock()
		defer away.RUnlock()
		return false
	})
	s.start(Options{Client: pause}, s.enrich(rows, &view))
	check(t, view.Wait(t.Context()))
	equal(t, view.Get("lost"), 1)

	away.Lock()
	broker.Crash()
	s.client = s.newClient()
	s.produce(row(rows, 0, "a", 2), row(rows, 0, "b", 3))
	away.Unlock()
	eventually(t, "map[a:2 b:3]", func() string { return fmt.Sprint(maps.Collect(view.All(""))) })
}

func TestViewOfALogThatHasGrownAgainIsReadAgain(t *testing.T) {
	s, broker := newCrashSite(t)
	run := func(key string, n int, want counts) {
		s.add(key, n)
		p := s.start(Options{SessionTimeout: time.Second}, s.sum)
		s.wantTable(want)
		p.stop()
	}
	run("a", 1, counts{"a": 1})
	broker.Restart()
	run("a", 100, counts{"a": 101})
	var away sync.RWMutex
	pause := intercept(func(kmsg.Key) bool {
		away.RLock()
		defer away.RUnlock()
		return false
	})
	view, err := follow[int](s, Options{Client: pause})
	check(t, err)

	away.Lock()
	broker.Crash()
	run("a", 1, counts{"a": 2})
	away.Unlock()
	eventually(t, 2, func() int { return view.Get("a") })
}

// The directory is copied while the process runs, so it is what a kill would leave.
func TestDirKeepsTheIDsOfAKilledProcessWhoseLogIsDeleted(t *testing.T) {
	s := newSite(t, 1)
	target := new(guardedTarget)
	o := Options{Dir: t.TempDir()}
	p := s.start(o, target.define(s, false))
	s.send(0, "a")
	target.want(s, "a")
	killed := Options{Dir: t.TempDir()}
	check(t, os.CopyFS(killed.Dir, os.DirFS(o.Dir)))
	p.stop()
	s.remove(s.table)
	wantError(t, s.start(killed, target.define(s, false)).wait(), "has had batch 1", "SkipIDs")
}

func TestLaneContinuesInARestoredInput(t *testing.T) {
	t.Parallel()
	s := newSiteOn(t, startBroker(t, "remote.log.storage.url=file:"+t.TempDir()), 1)
	command := func(line string) {
		args := []string{"--bootstrap-server", s.addr}
		_, err := brokertest.Command{Line: line, Args: args, Timeout: maxWait}.Try(t, 0)
		check(t, err)
	}
	s.send(0, "a b")
	s.runUntil(Options{}, counts{"a": 1, "b": 1})
	command("backup now")
	s.remove(s.in.Name())
	command("restore --topic " + s.in.Name())
	wantError(t, s.start(Options{}, s.count).wait(), "Options.RestoredInput")
	p := s.start(Options{RestoredInput: true}, s.count)
	p.wantMetric("claims_total", 1)
	p.stop()
	s.client = s.newClient()
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 2, "b": 1})

	// The offset of the last record gets another one, or a marker.
	s.send(0, "a")
	s.runUntil(Options{}, counts{"a": 3, "b": 1})
	for _, words := range []string{"c d", "c"} {
		s.remove(s.in.Name())
		command("restore --topic " + s.in.Name())
		s.transact(words, kgo.TryCommit)
		wantError(t, s.start(Options{RestoredInput: true}, s.count).wait(), "lacks the record")
	}
}
