// Package testbroker runs a whole broker inside a Go test, and injects faults into it.
//
//	b := testbroker.New(t, testbroker.Topic("orders", 3))
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
//	...
//	cut := b.Inject(testbroker.Fault{API: "Produce", Cut: true, After: true})
//	// produce with the code under test
//	cut.Wait()
//
// It is the real server, so any Kafka client works with it. Each broker has its own port, data and
// clock, and tests may run in parallel. It stops when its test ends, and a test that has failed
// shows its log.
//
// Methods report errors with t.Fatal, so call them from the test's goroutine. [Broker.Addr],
// [Broker.Now], [Rule.Hits] and [Rule.Remove] cannot fail, and any goroutine may call them.
// docs/testing.md describes the faults in detail.
//
// broker.go starts and stops the server, and faults.go injects faults. disk.go simulates crashes,
// and port.go keeps one address across restarts.
package testbroker
