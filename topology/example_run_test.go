package topology_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"net"
	"reflect"
	"testing"
	"time"

	"oncelog/topology"
	"oncelog/topology/topologytest"
)

func TestShop(t *testing.T) {
	topologytest.Run(t, shop, func(d *topologytest.Driver) {
		d.Send(orders, "order-1", Order{"ada", 250})
		d.Send(orders, "order-2", Order{"ada", 100})
		d.Drain()
		if got := topologytest.Table[int](d, "totals")["ada"]; got != 350 {
			t.Errorf("total is %d, want 350", got)
		}
	})
}

// shopWith returns the definition of the shop with further stages.
func shopWith(add func(*topology.Topology)) func() *topology.Topology {
	return func() *topology.Topology {
		t := shop()
		add(t)
		return t
	}
}

func wantMap[V any](t *testing.T, got, want map[string]V) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func sentByKey[V any](d *topologytest.Driver, s topology.Stream[V]) map[string][]V {
	values := map[string][]V{}
	for _, r := range topologytest.Records(d, s) {
		values[r.Key] = append(values[r.Key], r.Value)
	}
	return values
}

func TestManualReadmeCountsByKey(t *testing.T) {
	// Run returns at once with a canceled context. The listener replaces the default broker.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	t.Setenv("TOPOLOGY_BROKERS", listener.Addr().String())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	site, err := tutorialProgram(ctx)
	if err != nil {
		t.Fatal(err)
	}
	topologytest.Run(t, func() *topology.Topology { return site }, func(d *topologytest.Driver) {
		for _, key := range []string{"a", "b", "a"} {
			d.Send(topology.Topic[string]("clicks"), key, "click")
		}
		d.Drain()
		wantMap(t, topologytest.Table[int](d, "counts"), map[string]int{"a": 2, "b": 1})
	})
}

func TestManualTimerReportsASilentDevice(t *testing.T) {
	topologytest.Run(t, shopWith(watchDevices), func(d *topologytest.Driver) {
		d.Send(heartbeats, "a", "first")
		d.Send(heartbeats, "b", "first")
		d.Advance(4 * time.Minute)
		d.Send(heartbeats, "b", "second")
		d.Advance(2 * time.Minute)
		wantMap(t, sentByKey(d, silent), map[string][]string{"a": {"first"}})
		wantMap(t, topologytest.Table[string](d, "watch"), map[string]string{"b": "second"})
	})
}

// totalsDB is a database driver that models the statement addTotals. It does not parse SQL.
type totalsDB struct {
	driver.Conn
	driver.Connector
	batches map[string]int64
	totals  map[string]int
	skipped int
}

func (db *totalsDB) Connect(context.Context) (driver.Conn, error) { return db, nil }
func (db *totalsDB) Close() error                                 { return nil }

func (db *totalsDB) ExecContext(
	_ context.Context, _ string, args []driver.NamedValue,
) (driver.Result, error) {
	lane := fmt.Sprint(args[0].Value, args[1].Value)
	id := args[2].Value.(int64)
	if id <= db.batches[lane] {
		db.skipped++
		return driver.ResultNoRows, nil
	}
	db.batches[lane] = id
	var sums map[string]int
	err := json.Unmarshal([]byte(args[3].Value.(string)), &sums)
	for customer, cents := range sums {
		db.totals[customer] += cents
	}
	return driver.ResultNoRows, err
}

func (db *totalsDB) QueryContext(
	_ context.Context, _ string, args []driver.NamedValue,
) (driver.Rows, error) {
	return oneNumber(db.batches[fmt.Sprint(args[0].Value, args[1].Value)]), nil
}

type oneNumber int64

func (oneNumber) Columns() []string { return []string{"id"} }
func (oneNumber) Close() error      { return nil }

func (n oneNumber) Next(row []driver.Value) error {
	row[0] = int64(n)
	return nil
}

func TestManualExportSkipsRepeatedBatches(t *testing.T) {
	model := new(totalsDB)
	db := sql.OpenDB(model)
	defer db.Close()
	define := shopWith(func(t *topology.Topology) { exportTotals(t, db) })
	topologytest.Run(t, define, func(d *topologytest.Driver) {
		model.batches = map[string]int64{}
		model.totals = map[string]int{}
		for i := range 50 {
			d.Send(orders, fmt.Sprint(i), Order{"ada", 2})
		}
		d.Drain()
		wantMap(t, model.totals, map[string]int{"ada": 100})
	})
	if model.skipped == 0 {
		t.Error("no batch was repeated")
	}
}

func TestManualRejectionsAreNotDeadLetters(t *testing.T) {
	topologytest.Run(t, screening, func(d *topologytest.Driver) {
		d.Send(orders, "1", Order{"ada", 1})
		d.Send(orders, "2", Order{"bob", 0})
		d.Send(topology.Topic[string]("orders"), "3", "{")
		d.Drain()
		wantMap(t, sentByKey(d, accepted), map[string][]Order{"1": {{"ada", 1}}})
		wantMap(t, sentByKey(d, rejected), map[string][]Order{"2": {{"bob", 0}}})
		if dead := d.DeadLetters("check"); len(dead) != 1 || dead[0].Value != "{" {
			t.Errorf("dead-letter records are %v", dead)
		}
	})
}
