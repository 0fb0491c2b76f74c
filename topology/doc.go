// Package topology reads topics, keeps state and writes topics, exactly once. It needs only a
// broker with Kafka's transactions.
//
// Package [oncelog/topology/flow] has the usual operations, such as windows and joins, each as one
// call. This package has what they are built on.
//
// A topology consists of stages. A stage has one input stream, one table, and two functions:
// process works on several batches at once, and commit applies their results in order. This program
// adds up the orders of each customer:
//
//	type Order struct {
//		Customer string
//		Cents    int
//	}
//
//	var orders = topology.Topic[Order]("orders")
//
//	// sumOrders adds up one batch. It runs for several batches at once.
//	func sumOrders(_ context.Context, b topology.Batch[Order]) (map[string]int, error) {
//		sums := map[string]int{}
//		for _, r := range b.Records {
//			sums[r.Value.Customer] += r.Value.Cents
//		}
//		return sums, nil
//	}
//
//	func shop() *topology.Topology {
//		t := topology.New("shop", topology.Options{})
//		amounts := topology.Between[int](t, "amounts", 8)
//
//		// Route the sums by customer. This stage keeps no state.
//		topology.Stage(t, "route", orders, sumOrders,
//			func(tx *topology.Tx[topology.None], sums map[string]int) error {
//				for customer, cents := range sums {
//					amounts.Send(tx, customer, cents)
//				}
//				return nil
//			})
//
//		// Keep a total per customer in a table of ints. Whole passes the batch on as it is.
//		topology.Stage(t, "totals", amounts, topology.Whole,
//			func(tx *topology.Tx[int], b topology.Batch[int]) error {
//				for _, r := range b.Records {
//					tx.Put(r.Key, tx.Get(r.Key)+r.Value)
//				}
//				return nil
//			})
//		return t
//	}
//
//	func main() {
//		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//		defer stop()
//		if err := shop().Run(ctx); err != nil {
//			slog.Error("stopped", "error", err)
//			os.Exit(1)
//		}
//	}
//
// Your module needs a replace directive for oncelog; see "Use the Go libraries" in docs/install.md.
//
// Start the program any number of times; the processes share the work. They connect to
// $TOPOLOGY_BROKERS or localhost:9092, wait until the input exists, and read it from the start.
//
//	echo '{"Customer":"ada","Cents":250}' | kcat -b localhost:9092 -P -t orders
//	kcat -b localhost:9092 -C -t shop-totals -K =
//
// This prints ada=250 among the library's own records: claim, type and batch, each after a zero
// byte that terminals do not show.
//
// # Lanes and tables
//
// A stage works on each partition of its input in a lane, and each lane has its own part of the
// table. To bring all records of a key to one lane, send them through a [Between] stream under that
// key. A stream with one partition has one lane, and so one order for everything.
//
// The table is the compacted topic TOPOLOGY-STAGE. Read it with [Follow], or with any
// read_committed consumer that skips the keys that start with a zero byte. A lane writes its table,
// its input position and the records that it sends in one transaction. For effects in a database or
// a file, use [Outside].
//
// # Values
//
// Keys are strings. Values of type string and []byte are stored as they are, and integers as
// decimal text. A type with MarshalBinary and UnmarshalBinary methods defines its own encoding.
// Every other type is JSON, so only its exported fields are kept. [Stream.With] sets another codec.
//
// # Time
//
// [OnTimer] gives a stage timers in event time or wall time, which commit with its table.
// Tx.Watermark is the event time that all of a lane's input has passed.
//
// # Failures
//
// If process returns an error, panics or times out, the batch is retried. After Options.Attempts
// failures each record is tried alone. A record that still fails, or that cannot be decoded, stops
// the topology, or goes to the dead-letter topic if Options.DeadLetters is set.
//
// If commit fails, its effects are undone and it is retried. After Options.Attempts failures Run
// returns the error, but an [Outside] stage retries errors until its target is back. A record that
// the program rejects is not a failure: send it to a stream.
//
// Broker outages and killed or paused processes cost time, but never lose or repeat an effect.
//
// # Testing
//
// Package [oncelog/topology/topologytest] runs a topology without a broker, under seeded failures:
//
//	func TestShop(t *testing.T) {
//		topologytest.Run(t, shop, func(d *topologytest.Driver) {
//			d.Send(orders, "order-1", Order{"ada", 250})
//			d.Send(orders, "order-2", Order{"ada", 100})
//			d.Drain()
//			if got := topologytest.Table[int](d, "totals")["ada"]; got != 350 {
//				t.Errorf("total is %d, want 350", got)
//			}
//		})
//	}
//
// The module's docs/topologies.md is the guide, docs/stages.md covers timers and databases, and
// docs/topologies-reference.md covers metrics, failures and formats.
package topology

// Implementation. Package internal/lane makes every decision, and this package drives it. run.go
// joins the group, and laneset.go starts one worker goroutine per assigned lane (worker.go). A
// worker runs one session after another (pipeline.go), and at most one further goroutine writes
// its snapshot (store.go). Each Run has a goroutine that reports lag (watch.go), and each View has
// one per partition (view.go, global.go).
