// Package tools implements the Kafka command-line tools that health checks and init scripts call.
//
// The tools are Kafka clients: they reach a broker only through its socket. Their options, output
// and exit codes follow Kafka 4.4, whose wording the messages keep; docs/tools.md lists the
// differences. A tool's help text is also the definition of its options (see parseOptions).
//
// The package has a small client of its own, on top of protocol.Client, because a complete client
// library would add more than 2 MB to the binary. It does no work at init time.
//
// A tool runs on its caller's goroutine. The console consumer adds one for heartbeats, and the
// console producer one that reads the input.
package tools
