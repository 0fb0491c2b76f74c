// Package tools implements the Kafka command-line tools that health checks and init scripts call.
//
// The tools are Kafka clients: they reach a broker only through its socket. Their options, output,
// messages and exit codes follow Kafka 4.4; docs/tools.md lists the differences. A tool's help text
// also defines its options (see parseOptions).
//
// The package parses options and prints. Its client is internal/kclient, and package survey finds
// coordinators, describes groups and reads offsets. [Admin] is an alias for the connection of the
// broker's own commands (admin.go). Nothing is done at init time.
//
// tools.go has the table of tools, and most other files are named after one. producer*.go and
// consumer*.go are the console tools, reassign*.go are kafka-reassign-partitions, and quorum*.go
// are kafka-metadata-quorum. connect.go turns options and files into a client.
//
// A tool runs on its caller's goroutine. The console tools also have franz-go's goroutines, which
// end before the tool does: the share consumer prints on them, and the console consumer adds one
// that looks for new topics. The console producer and kafka-acls start one for each read of their
// input. kafka-reassign-partitions asks each broker on a goroutine of its own.
package tools
