// Package torture runs the four topology examples under faults and checks every commit.
//
//	go test -tags torture ./tests/torture -v -timeout 0 -duration 30m [-seed N] [-dir DIR]
//
// It needs Linux. A violation is logged and the run continues. The logs of the processes and the
// broker are kept after a failure, and always with -dir. The seed decides input and faults, but not
// how they interleave with the processes.
//
// To use another broker, which must be empty, set BOOTSTRAP to its address, and BROKER_START,
// BROKER_STOP and BROKER_KILL to shell commands that return when it is ready or gone. A single node
// of Apache Kafka 4.4 needs controlled.shutdown.enable=false. Kafka skips the commit markers of
// partitions without a leader, which blocks their readers. That happens in a controlled shutdown,
// and at a start that finds a commit in progress. So BROKER_STOP and BROKER_KILL must also pause
// the examples with SIGSTOP, from a second or two before the broker goes down until it is gone.
//
// # Faults
//
// Each example runs in three processes: static or dynamic members, with or without Options.Dir.
// Those of globalcount that have a directory use Options.OnDisk.
//
// Every input partition receives records each second. Each round signals one process of each
// example during a burst of input, with SIGKILL, SIGTERM, or SIGSTOP for 7 to 15 seconds or a
// minute. The last running process of an example is spared. Every tenth round also kills or stops
// the broker, within the same second. The next round starts 1 to 3 seconds after all lanes have
// committed again, whether or not the victims are back.
//
// # Checks
//
// Exactness. After each transaction, a lane's table equals a model's fold of its input up to the
// committed offset. Each count seen in a file is that of its batch. The final results equal those
// computed from the generated input, and each transfer is credited, rejected or, if malformed,
// dead-lettered once. A view that follows each table throughout ends with the same results. No
// process exits by itself.
//
// Money. Commit markers reach partitions at different times, so offsets read at one instant are not
// a consistent cut. A consistent cut is a set of whole transactions: a prefix of each lane's that
// includes the writer of every record consumed. Its money is the balances, plus the credits sent
// and not consumed, minus the deposits. That is zero in every cut if no single transaction changes
// it, which is what the test checks. Producer id and epoch identify a transaction (KIP-890).
//
// Liveness. A read_committed consumer sees each lane commit a new batch at least every 15 seconds.
// The clock is stopped from the signal to the broker until the broker reports that it is ready; it
// is not reset. Everything else counts, including reconnects, coordinator loading, rebalances and
// waiting for an earlier stage. The first start, before any fault, may take 30 seconds.
package torture
