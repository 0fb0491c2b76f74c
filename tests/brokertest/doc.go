// Package brokertest builds the broker binary and lets tests start, stop, kill and restart it. Each
// broker has a free port and a temporary directory. [StartCluster] does the same for the nodes of a
// replicated cluster.
//
// With BOOTSTRAP=host:port, tests use that broker instead, and tests that must kill it are skipped.
// Pointing it at Apache Kafka validates the tests themselves. With ONCELOG_BROKER=FILE, tests run
// that binary instead of building one. Benchmarks run the binary that is shipped.
//
// A Broker or Cluster is owned by the goroutine of its test.
package brokertest
