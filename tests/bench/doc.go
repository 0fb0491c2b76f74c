// Command bench measures a standalone broker, either Oncelog or Apache Kafka.
//
//	bench txn -broker ADDR [-n 500] [-rounds 3]
//
// measures the one-record transactions per second of one producer.
//
//	bench acks -broker ADDR [-conns 1] [-flush 1] [-for 5s] [-rounds 3]
//
// measures the acknowledgements per second (acks=all) of connections that each produce one record
// at a time to a topic with the given flush.messages.
//
//	bench start -broker ADDR [-rounds 3] [-prepare CMD] -- CMD...
//
// measures the time from starting CMD in an empty directory to the first acknowledged record.
//
//	bench internal -broker ADDR [-n 200000] [-prepare CMD] -- CMD...
//
// measures the size of the internal topics after n transactions and n offset commits on a few keys,
// and the time to restart and load the coordinators from them.
//
//	bench partitions -broker ADDR [-n 10000] [-per N] [-idle 10s] [-metrics URL] [-pid PID]
//		[-prepare CMD] [-- CMD...]
//
// measures the cost of n partitions, in one topic or N per topic: creation, memory, descriptors,
// idle CPU, metadata, fetch sessions and first records. With CMD it also times stops and starts.
// Without CMD it uses a running broker, and -pid enables the process measurements.
//
// In CMD, {dir} expands to a new directory. The -prepare command runs first and is not timed. txn,
// acks and start print one line per round and then the median. internal and partitions print one
// line per figure.
package main
