// Package tools implements the Kafka command-line tools that health checks and init scripts call.
//
// The tools are Kafka clients: they reach a broker only through its socket. Their options, output,
// messages and exit codes follow Kafka 4.4; docs/tools.md lists the differences. A tool's help text
// also defines its options (see parseOptions).
//
// [Admin] is the client behind the broker's own commands: users, rights, the cluster and queues.
//
// The package builds a small client on protocol.Client, because a complete client library would add
// megabytes to the binary. It does no work at init time.
//
// A tool runs on its caller's goroutine. The console consumer starts another for heartbeats, and
// the console producer and kafka-acls one to read their input. Admin.Status probes each broker on
// a goroutine of its own.
package tools
