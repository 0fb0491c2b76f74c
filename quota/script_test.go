package quota

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv/memraft"
)

// A fixture is a manager with a controller that keeps its metadata in memory.
type fixture struct {
	*Manager
	t    testing.TB
	ctrl *cluster.Controller
	cfg  *config.Broker
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t}
	f.configure()
	var err error
	f.ctrl, err = cluster.Open(cluster.Options{
		NodeID: 1, Stores: memraft.New(), Config: f.cfg, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.ctrl.Close() })
	f.Manager = New(Options{Image: f.ctrl.Image, Config: func() *config.Broker { return f.cfg }})
	return f
}

func (f *fixture) configure(settings ...string) {
	var err error
	f.cfg, _, err = config.Load(config.LoadOptions{Set: settings})
	if err != nil {
		f.t.Fatal(err)
	}
}

// set sets a quota of an entity such as "user=a,client-id", or removes it if limit is 0. A part
// without a name is the default.
func (f *fixture) set(entity, key string, limit float64) {
	var e kmsg.AlterClientQuotasRequestEntry
	for part := range strings.SplitSeq(entity, ",") {
		kind, name, named := strings.Cut(part, "=")
		p := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
		if named {
			p.Name = &name
		}
		e.Entity = append(e.Entity, p)
	}
	e.Ops = []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: limit, Remove: limit == 0}}
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{e}}
	if got := f.ctrl.AlterClientQuotas(f.t.Context(), req).Entries[0]; got.ErrorCode != 0 {
		f.t.Fatalf("%s: error %d", entity, got.ErrorCode)
	}
}

// TestScripts runs the cases in testdata, each on a new manager. A case has one step per line, and
// prints the steps that have a result.
func TestScripts(t *testing.T) {
	datadriven.RunTest(t, "testdata/script", func(t *testing.T, td *datadriven.TestData) string {
		var out strings.Builder
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			for line := range strings.SplitSeq(td.Input, "\n") {
				if result := f.step(strings.Fields(line)); result != nil {
					fmt.Fprintf(&out, "%s: %v\n", line, result)
				}
			}
		})
		return out.String()
	})
}

func (f *fixture) step(args []string) (result any) {
	n, _ := strconv.ParseFloat(args[len(args)-1], 64)
	switch args[0] {
	case "config": // SETTING...
		f.configure(args[1:]...)
	case "set": // ENTITY KEY LIMIT
		f.set(args[1], args[2], n)
	case "sleep": // MILLIS
		time.Sleep(time.Duration(n) * time.Millisecond)
	case "capacity": // COUNTERS
		f.counters[produceBytes].capacity = int(n)
	case "counters":
		return f.counters[produceBytes].len(time.Now()) + f.counters[mutations].len(time.Now())
	case "produce": // USER CLIENT BYTES
		a := f.current().byKind[produceBytes].find(client{args[1], args[2]})
		return f.counters[produceBytes].charge(a, time.Now(), n)
	case "mutate": // USER PARTITIONS
		a := f.current().byKind[mutations].find(client{user: args[1]})
		q := Mutations{m: f.Manager, account: a, strict: true}
		if q.Take(int(n)) == nil {
			return "ok"
		}
		return time.Until(*q.until.Load())
	case "connect": // ADDRESS TIMES; prints the last result
		for range int(n) {
			result = f.Admit(netip.MustParseAddr(args[1]), time.Now())
		}
	case "accept": // LISTENER TIMES
		for range int(n) {
			result = f.AcceptDelay(args[1], time.Now())
		}
	default:
		f.t.Fatalf("unknown step %q", args)
	}
	return result
}
