package bucket

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/testenv/memraft"
	"oncelog/protocol"
)

var noon = time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)

// A writer writes the catalogs of a history, as its director would.
type writer struct {
	t     *testing.T
	store objstore.Store
	*State
	snapshot  *Snapshot
	number    int64
	retention time.Duration
}

func newWriter(t *testing.T, s objstore.Store, cluster, origin string) *writer {
	h := NewHistory(cluster)
	must(t, objstore.MakeDir(s, string(h)))
	state := &State{History: h, Header: Header{Origin: origin}}
	return &writer{t: t, store: s, State: state, snapshot: (*Snapshot)(nil).clone(),
		retention: time.Hour}
}

// backUp writes a backup a minute after the previous one.
func (w *writer) backUp(at time.Time, full bool, change func(*Snapshot)) *Catalog {
	w.snapshot = w.snapshot.clone()
	w.snapshot.Time = at
	if change != nil {
		change(w.snapshot)
	}
	w.number++
	c := w.Next(Update{
		Number: w.number, Tiers: &Snapshot{Moment: Moment{Time: at}}, Backup: w.snapshot,
		Elapsed: time.Minute, Retention: w.retention, Full: full || w.number == 1,
	})
	must(w.t, c.Write(w.t.Context(), w.store))
	var err error
	w.State, err = w.With(c)
	must(w.t, err)
	return c
}

func addTopic(name string, id byte) func(*Snapshot) {
	return func(s *Snapshot) {
		s.Topics[protocol.UUID{id}] = &Topic{ID: protocol.UUID{id}, Name: name, Partitions: 1000}
	}
}

func TestCatalogsOfChangesYieldTheSameBackup(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	w := newWriter(t, newStore(), "c", "")
	w.backUp(noon, true, addTopic("t", 1))
	for i := range 200 {
		w.backUp(noon.Add(time.Duration(i+1)), rng.IntN(20) == 0, func(s *Snapshot) {
			l := *s.LogOf(LogID{protocol.UUID{1}, rng.Int32N(5)})
			l.Pieces = slices.Clone(l.Pieces)
			for j := range l.Pieces {
				if rng.IntN(10) == 0 {
					l.Pieces[j].Key = random()
				}
			}
			l.Pieces = append(l.Pieces[min(rng.IntN(2), len(l.Pieces)):],
				Piece{Key: random(), Base: l.End, Next: l.End + 5})
			l.End += 5
			s.Logs[l.LogID] = &l
			if rng.IntN(30) == 0 {
				delete(s.Logs, l.LogID)
			}
		})
		loaded, err := Load(t.Context(), w.store, w.Key(), nil)
		must(t, err)
		if !reflect.DeepEqual(loaded.Backup, w.snapshot) {
			t.Fatalf("backup %d differs", i)
		}
	}
}

func TestCatalogOmitsIdlePartitions(t *testing.T) {
	w := newWriter(t, newStore(), "c", "")
	grow := func(s *Snapshot, partition int32) {
		l := *s.LogOf(LogID{protocol.UUID{1}, partition})
		l.Pieces = append(slices.Clip(l.Pieces), Piece{Key: random(), Base: l.End, Next: l.End + 1})
		l.End++
		s.Logs[l.LogID] = &l
	}
	w.backUp(noon, true, func(s *Snapshot) {
		addTopic("t", 1)(s)
		for i := range int32(10_000) {
			grow(s, i%1000)
		}
	})
	c := w.backUp(noon.Add(time.Minute), false, func(s *Snapshot) { grow(s, 7) })
	data, err := objstore.ReadAll(t.Context(), w.store, c.Key, 1<<20)
	if err != nil || len(data) > 600 {
		t.Errorf("the catalog has %d bytes: %v", len(data), err)
	}
}

func TestCatalogsExpireByRunningTime(t *testing.T) {
	w := newWriter(t, newStore(), "c", "")
	for i := range 100 { // the clock jumps by years, in both directions
		w.backUp(noon.AddDate(i%3*12-12, 0, i), i%10 == 0, nil)
	}
	for _, c := range []struct {
		retention time.Duration
		want      int
	}{{2 * time.Hour, 100}, {80 * time.Minute, 90}, {time.Hour, 70}, {time.Second, 70}} {
		_, err := Collect(t.Context(), w.store, w.State, c.retention, func(string) {})
		must(t, err)
		l, err := List(t.Context(), w.store, w.History)
		if err != nil || len(l.Backups()) != c.want {
			t.Errorf("%v leaves %d backups: %v", c.retention, len(l.Backups()), err)
		}
	}
}

func TestLostRetentionRemovesNoEarlierBackup(t *testing.T) {
	w := newWriter(t, newStore(), "c", "")
	for i := range 50 {
		if i == 10 {
			w.retention = time.Minute
		}
		w.backUp(noon.AddDate(0, 0, i), true, nil)
	}
	c, err := Collect(t.Context(), w.store, w.State, time.Minute, func(string) {})
	if err != nil || c.Deleted > 0 || c.Histories[0].LongestKeep() != time.Hour {
		t.Errorf("%d objects are deleted: %v", c.Deleted, err)
	}
}

func TestFindBackup(t *testing.T) {
	ctx := t.Context()
	s := newStore()
	find := func(sel Selection, want string) {
		t.Helper()
		b, err := sel.Find(ctx, s)
		if got := fmt.Sprint(b.Key, err); !strings.Contains(got, want) {
			t.Errorf("%v: %s", sel, got)
		}
	}
	must(t, objstore.MakeDir(s, "photos"))
	must(t, objstore.MakeDir(s, ".snapshot #1"))
	must(t, objstore.PutBytes(ctx, s, "photos/points/cat.jpg", nil))
	find(Selection{}, "has no backup")
	past := noon.AddDate(-2, 0, 0)
	a := newWriter(t, s, "../a", "")
	for _, at := range []time.Time{past, past.Add(time.Hour), time.Unix(1, 0),
		past.Add(2 * time.Hour)} {
		a.backUp(at, false, nil)
	}
	find(Selection{}, "0000000000000004-20250108T140000.000Z")
	find(Selection{At: past.Add(time.Hour)}, "T13")
	find(Selection{At: past.Add(time.Hour - 1)}, "T12")
	find(Selection{At: past.Add(-1)}, "the first is 2025-01-08T12:00:00.000Z")
	find(Selection{At: time.Unix(1, 0)}, "-19700101")

	successor := newWriter(t, s, "../a", a.Key())
	successor.backUp(noon, true, nil)
	find(Selection{}, successor.Key())
	find(Selection{At: past}, string(a.History))
	a.backUp(noon, false, nil)
	find(Selection{}, "several histories of one cluster")
	find(Selection{History: a.History.Name()}, a.Key())
	newWriter(t, s, "b", "").backUp(noon, true, nil)
	find(Selection{}, "several clusters")
	find(Selection{Cluster: "b"}, "b~")
}

func TestFindTopic(t *testing.T) {
	w := newWriter(t, newStore(), "c", "")
	remove := func(id byte) func(*Snapshot) {
		return func(s *Snapshot) { delete(s.Topics, protocol.UUID{id}) }
	}
	changes := map[int]func(*Snapshot){
		0: addTopic("orders", 1), 34: remove(1), 35: addTopic("orders", 2), 60: remove(2),
		72: addTopic("brief", 3), 74: remove(3), 97: addTopic("new", 4),
	}
	for i := range 100 {
		w.backUp(noon.Add(time.Duration(i)*time.Minute), i%10 == 0, changes[i])
	}
	l, err := List(t.Context(), w.store, w.History)
	must(t, err)
	for name, want := range map[string]string{
		"orders": "1 until 33m0s, 2 until 59m0s, ", "brief": "3 until 1h13m0s, ",
		"new": "4 until 1h39m0s, ", "absent": "",
	} {
		found, err := l.FindTopic(t.Context(), w.store, name, nil)
		got := ""
		for _, s := range found {
			got += fmt.Sprint(s.ID[0], " until ", s.Time.Sub(noon), ", ")
		}
		if err != nil || got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func FuzzCatalog(f *testing.F) {
	f.Add(`{"tiers":{"topics":[null]},"backup":{"logs":[{"partition":1,"dropped":[3]}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		c := new(Catalog)
		if json.Unmarshal([]byte(text), c) != nil {
			return
		}
		if state, err := new(State).With(c); err == nil {
			state.Backup.Summary()
			state.Wasteful(time.Hour)
			state.Boundary(new(Listing), time.Hour)
		}
	})
}

func TestFindTopicInPoints(t *testing.T) {
	for _, scale := range []int{1, 30} {
		s := newStore()
		h := LegacyHistory("c")
		must(t, objstore.MakeDir(s, string(h)))
		var want []string
		for i, name := range []string{"other", "orders", "other", "orders", "other"} {
			c := metadataWith(t, name)
			var key string
			for j := range scale {
				n := i*scale + j + 1
				key = fmt.Sprintf("%s%016x-%s%s", h.legacyBackups(), n,
					noon.Add(time.Duration(n)*time.Minute).Format(keyTime), ExtDocument)
				must(t, WriteDocument(t.Context(), s, key, map[string][]byte{"metadata": c}))
			}
			if name == "orders" {
				want = append(want, key)
			}
		}
		l, err := List(t.Context(), s, h)
		must(t, err)
		must(t, objstore.PutBytes(t.Context(), s, l.legacy[0].Key, []byte("damaged")))
		found, err := l.FindTopic(t.Context(), s, "orders", nil)
		if err != nil || len(found) != 2 || found[0].Key != want[0] || found[1].Key != want[1] {
			t.Errorf("%v, %v, want %v", found, err, want)
		}
	}
}

// metadataWith returns that of a backup of v0.5.0 with one new topic.
func metadataWith(t *testing.T, topic string) []byte {
	cfg, _, err := config.Load(config.LoadOptions{})
	must(t, err)
	c, err := cluster.Open(cluster.Options{
		NodeID: 1, Dir: "/raft", Stores: memraft.New(), Config: cfg,
		Logger: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	defer c.Close()
	must(t, c.Adopt(t.Context(), cluster.Adoption{
		ClusterID: protocol.NewUUID().String(), Topics: []cluster.AdoptedTopic{
			{Name: topic, ID: protocol.NewUUID(), Partitions: make([]cluster.AdoptedPartition, 1)},
		},
	}))
	return c.Image().EncodeBackup(nil)
}
