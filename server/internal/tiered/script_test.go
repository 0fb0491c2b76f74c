package tiered

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/cluster"
	"oncelog/internal/bucket"
)

// TestScripts runs testdata against the pure decisions. Run it with -rewrite to update the expected
// output, and review the diff.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{now: scriptStart}
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			commands := map[string]func(args) string{
				"request": s.request, "next": s.next, "finish": s.finish, "catalogs": catalogs,
				"adopts": adoption, "regain": regained, "pieces": plannedPieces,
			}
			return commands[td.Cmd](args{t, td})
		})
	})
}

var scriptStart = time.Date(2027, 1, 8, 9, 0, 0, 0, time.UTC)

type args struct {
	t *testing.T
	*datadriven.TestData
}

func (a args) text(key string) (value string) {
	a.MaybeScanArgs(a.t, key, &value)
	return value
}

func (a args) number(key string) (value int64) {
	a.MaybeScanArgs(a.t, key, &value)
	return value
}

func (a args) duration(key string) time.Duration {
	d, _ := time.ParseDuration(a.text(key)) // it is 0 if the argument is absent
	return d
}

// pieces reads lines of "KEY BASE NEXT EPOCH BYTES". A key that begins with own also belongs to the
// cluster's own manifest.
func (a args) pieces() (all []bucket.Piece) {
	for line := range strings.Lines(a.Input) {
		p := bucket.Piece{IndexBytes: 1}
		if _, err := fmt.Sscan(line, &p.Key, &p.Base, &p.Next, &p.LastEpoch, &p.Bytes); err != nil {
			a.t.Fatal(err)
		}
		p.Last = p.Next - 1
		all = append(all, p)
	}
	return all
}

// epochs returns the leader epochs of a log: 1, and 2 from the argument diverges on.
func (a args) epochs(offset int64) int32 {
	if a.HasArg("diverges") && offset >= a.number("diverges") {
		return 2
	}
	return 1
}

type script struct {
	schedule
	now     time.Time
	written time.Time
	order   *order
}

func (s *script) request(a args) string {
	s.schedule.request(s.now, a.HasArg("full"))
	return ""
}

func (s *script) next(a args) string {
	s.now = s.now.Add(a.duration("after"))
	if a.HasArg("written") {
		s.written = s.now.Add(a.duration("written"))
	}
	var wait time.Duration
	s.order, wait = s.schedule.next(circumstances{
		now: s.now, directs: !a.HasArg("deposed"), mirroring: a.HasArg("mirror"),
		interval: a.duration("interval"), written: s.written,
	})
	if s.order == nil {
		return fmt.Sprint("wait ", wait)
	}
	return fmt.Sprintf("attempt: requested=%t full=%t hold=%v", !s.order.requested.IsZero(),
		s.order.full, s.order.hold)
}

func (s *script) finish(a args) string {
	err := map[string]error{"hold": errHold, "other": errors.New("other")}[a.text("error")]
	if err == nil {
		s.written = s.now
	}
	shown := s.schedule.finish(s.order, err, s.now, time.Second)
	return fmt.Sprintf("shown=%t requested=%t given-up=%t", shown, !s.requested.IsZero(),
		s.failed.Equal(s.now))
}

// catalogs takes names such as 7a, which is the attempt a of the catalog 7.
func catalogs(a args) string {
	key := func(name string) string {
		if name == "" {
			return ""
		}
		last := len(name) - 1
		return fmt.Sprintf("h/catalogs/%016s-none-changes-%s.json.gz", name[:last], name[last:])
	}
	names := map[string]string{"": "none"}
	var listed []bucket.CatalogID
	for _, name := range strings.Fields(a.Input) {
		id, _ := bucket.ParseCatalog(key(name))
		listed = append(listed, id)
		names[id.Key] = name
	}
	v := judgeCatalogs(cluster.Bucket{Last: key(a.text("last")), Next: key(a.text("next"))}, listed)
	return fmt.Sprintf("head=%s foreign=%t", names[v.head], v.foreign)
}

func adoption(a args) string {
	newest := bucket.Manifest{Pieces: a.pieces()}
	own := &bucket.Manifest{Pieces: slices.DeleteFunc(a.pieces(),
		func(p bucket.Piece) bool { return !strings.HasPrefix(p.Key, "own") })}
	if a.HasArg("expired") {
		own = nil
	}
	tier := bucket.Bounds{Start: a.number("start"), End: a.number("end"), LastEpoch: 1}
	start, ok := adopts(tier, own, newest, a.HasArg("parted"))
	if !ok {
		return "no"
	}
	return fmt.Sprint("from ", start)
}

func regained(a args) string {
	r := cluster.RemoteLog{Start: a.number("start"), End: a.number("end")}
	r = regain(a.pieces(), r, a.number("local"), a.epochs)
	return fmt.Sprintf("[%d, %d)", r.Start, r.End)
}

func plannedPieces(a args) string {
	f := logFacts{
		from: a.number("from"), end: a.number("end"), epochAt: a.epochs, mergeFloor: math.MaxInt64,
		avoids: func(key string) bool { return key == a.text("avoid") },
	}
	if a.HasArg("merge") {
		f.mergeFloor = a.number("merge")
	}
	kept, missing := planPieces(a.pieces(), f)
	var keys []string
	for _, p := range kept {
		keys = append(keys, p.Key)
	}
	return fmt.Sprint("keep ", keys, " upload ", missing)
}
