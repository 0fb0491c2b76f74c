// Package chaos runs three broker processes under faults and checks that clients lose nothing.
//
//	go test -tags chaos ./tests/chaos -v -timeout 0 -duration 10m [-java=false] [-seed N]
//
// It needs Linux and strace, and a JDK and Maven unless -java=false. -dir DIR keeps the logs, and
// -faults selects faults by a regular expression. The seed decides the faults, but not how they
// interleave with the clients.
//
// # Faults
//
// Every listener is behind a proxy on loopback, which refuses connections while its node is dead.
// Each round applies one fault for up to eight seconds; the brokers' sessions last three:
//
//	kill             SIGKILL for one node
//	stop             SIGTERM for one node
//	pause            SIGSTOP for one node
//	reset            all connections to one node are closed, repeatedly
//	isolate          no bytes pass between one node and the others; clients still reach it
//	cut              no bytes pass between two nodes
//	cut-one-way      no bytes pass on the connections that one node dials to another
//	slow-link        bytes between two nodes take 50 ms
//	broker-port      no bytes pass on connections to that port of one node
//	controller-port  the same for its other port
//	misdirect        the other nodes' connections to one node arrive at another
//	hung-disk        the writes and fsyncs of one node do not return
//	slow-disk        they take 300 ms each
//	kill-two         SIGKILL for two nodes, one after the other
//	kill-all         SIGKILL for all nodes at once
//
// Half of the rounds begin before the cluster has recovered from the previous one.
//
// # Checks
//
// The clients and the exactly-once checks are those of package workload, once with franz-go and
// once with Java, and its consumer, streams and share groups. Producers may see only retriable
// errors. Before each of the other rounds, and after the last, every client must make progress
// within ten seconds. In the end all replicas must be in sync and hold the same batches, and no
// node may have logged an error.
//
// # Measurements
//
// Both use the default timeouts. The first prints for how long writes and commits stop when a node
// is degraded, which includes a full or failing disk. With -broker it measures another program,
// such as a script that starts Kafka. The second fails if load alone makes a node suspect.
//
//	go test -tags chaos ./tests/chaos -timeout 0 -v -run RecoveryTimes -measure 3
//	go test -tags chaos ./tests/chaos -timeout 0 -v -run Saturation -saturate 1h
package chaos
