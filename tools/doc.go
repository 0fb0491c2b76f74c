// Package tools implements the Kafka command-line tools that health checks and init scripts call.
//
// The tools are Kafka clients: they reach a broker only through its socket. Their options, output,
// messages and exit codes follow Kafka 4.4; docs/tools.md lists the differences. A tool's help text
// also defines its options (see parseOptions).
//
// [Admin] is the client behind the broker's own commands: users, rights, the cluster and queues.
//
// The package parses options and prints. Package survey finds coordinators, describes groups and
// reads offsets. Single requests use protocol.Client (client.go), and records go through franz-go
// (recordclient.go). Nothing is done at init time.
//
// tools.go has the table of tools, and most other files are named after one. queue.go,
// deadletters.go and redrive.go implement the command "queue", and produce*.go, consume*.go and
// bench.go the commands of those names. producer*.go and consumer*.go are Kafka's console tools.
// outbox*.go are the relay of the command "outbox"; internal/outbox is its database.
//
// reassign*.go are kafka-reassign-partitions, which plans with package survey. quorum*.go are
// kafka-metadata-quorum.
//
// inprocess.go lets the console use an Admin without a socket.
//
// A tool runs on its caller's goroutine. The console tools also have franz-go's goroutines, which
// end before the tool does: the share consumer prints on them, and the console consumer adds one
// that looks for new topics. The console producer and kafka-acls start one for each read of their
// input. Admin.Status and kafka-reassign-partitions ask each broker on a goroutine of its own.
package tools
