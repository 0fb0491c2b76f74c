// Command compare runs the same loads against Oncelog and a peer broker on one machine.
//
//	compare [-peer NAME] [-load PATTERN] [-rounds 5] [-out DIR]
//		[-page FILE [-keep] [-summary FILE]]
//	compare growth [-load PATTERN] [-page FILE]   cost per request as broker state grows
//	compare cluster [-load PATTERN] [-page FILE]  three nodes: commits, distance and faults
//	compare limit MODE ...                        internal: runs a limit process
//
// Each load alternates between the brokers (A B A B). The result is the median of the per-pair
// ratios, which cancels slow drift in the machine's speed. Clients and broker share the CPUs, so
// the broker's CPU time per unit of work is more reliable than the rate.
//
// Beside Kafka, each broker first repeats the load until that CPU time stops falling, for at most
// -warmup; see warmup.go. Without Kafka, each discards one round.
//
// With Kafka as the peer, the main loads also run against a limit: a process that does only the
// socket and file I/O of the load. Its cost is a lower bound for any broker on that machine. The
// limits for single records and transactions use raw system calls and require Linux.
//
// -peer selects Apache Kafka (kafka, the default), franz-go's in-memory broker (kfake), or a second
// Oncelog (baseline). kfake keeps all records in memory, so choose its loads with -load.
//
// -acls turns on Oncelog's authorizer. This measures its cost:
//
//	compare -peer baseline -acls 10000 -load '^(produce|consume|single)/'
//
// Environment variables hold the shell commands that start the brokers:
//
//	BENCH_ONCELOG   Oncelog; the default is the release build of this module
//	BENCH_KAFKA     Apache Kafka; if unset, only Oncelog is measured
//	BENCH_KFAKE     kfake; the default is a build of the module in ./kfake
//	BENCH_BASELINE  the second Oncelog; the default is the same as the first
//	BENCH_TOOL      Kafka's bin/kafka-run-class.sh; if unset, the java/ loads are skipped
//
// In a command, {dir} expands to a new directory, {port} to the port to bind on 127.0.0.1, and
// {settings} to the load's settings as "--set key=value" arguments. A command may run the broker in
// the foreground or daemonize it: compare measures the process that listens on the port.
//
// compare cluster writes a server.properties for each node and uses other variables:
//
//	BENCH_BINARY           Oncelog's binary; the default is the release build of this module
//	BENCH_BASELINE_BINARY  the binary of -brokers baseline; the default is the same as the first
//	BENCH_KAFKA_LIBS       the directory of Kafka's jars; if unset, only Oncelog is measured
//
// The table goes to standard output. -out also writes results.json, table.txt and chart.svg. -page
// updates the full table in a Markdown page, and -keep retains the page's results for loads that
// were not run. -summary updates the main figures in a second page. compare cluster has the same
// flags, and its own sections in both pages; its -out writes results.json and table.md.
package main
