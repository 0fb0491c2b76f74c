// Package sim runs whole clusters in one process, on a simulated network, simulated disks and the
// clock of a synctest bubble. One seed decides the cluster, the workloads and the faults. The
// nodes are ordinary servers: the simulator supplies only what server.Options accepts.
//
//	go test ./tests/sim          four seeds
//	tests/sim/run [FROM TO]      seeds 1 to 1,000 on all cores, with exact replay and coverage
//	tests/sim/run --scenarios    the directed scenarios, with their recovery times
//	tests/sim/run --trace SEED   the faults, the nodes' logs and every Kafka request of a seed
//	tests/sim/run --mutants      shows that each bug in mutants/ is found within 200 seeds
//
// # A run
//
// Three to five nodes form a cluster with three replicas and min.insync.replicas=2, or one node
// runs alone. For about 20 simulated seconds, faults overlap while franz-go clients work: an
// idempotent producer, two transactional producers that also create topics and commit offsets, a
// group that commits and fetches offsets, and a consumer at each isolation level. Then the cluster
// must recover.
//
// Each seed enables a random subset of the features and faults in options_test.go. SIMFLAGS="-with
// a,b" enables some in every seed, and "-only a,b" no others. The features add compaction,
// retention, DeleteRecords, the disk budget, topic recreation, config changes, directory moves,
// elections, the other group types, transactions of version 1 and raft snapshots.
//
// With "undelete", a topic is deleted inside transactions, a successor may take its name, and it is
// undeleted (undelete_test.go). It must have each acknowledged record with its transaction's
// outcome, its settings and its group's offset.
//
// With "apply", an operator applies changing files with --prune, while another replaces their
// topics (declare_test.go). Only a topic that a plan has shown may be deleted, and a run succeeds
// only if the cluster matches its file.
//
// # Changes
//
// During all faults, an operator changes the cluster (changes_test.go): moves, cancellations, new
// factors and orders, throttles and cordons, also of the internal topics. Partitions keep two
// replicas, except with "single-copies", which has no fault that destroys synced data. The operator
// rests while a fault waits for full ISRs.
//
// It also adds and removes voters, whether they run or not (members_test.go). With "nodes", it adds
// nodes of every role, removes others as the manual says, and brings some back. A third of those
// seeds begin with a single node, which may crash at any write of its restart in place.
//
// With "balancer", that cluster is managed (managed_test.go). Nodes join by invitation, and are
// cordoned, drained and removed by command. One may vanish for good, and removed ones start again.
// Some are removed between their admission and their first start, and must never serve or vote.
// With "lost-majority", two of three disks are lost, and the third is recovered (recovery_test.go).
//
// With "credentials", the nodes log in with their keys, which the operator rotates, as well as the
// authority (credentials_test.go). Each node must follow, and no withdrawn key may log in. In the
// end the cluster is closed while a node is down, and that node must open no port.
//
// With "rollback", the only voter of two nodes is put back from a snapshot and recovered from, or
// both nodes are (rollback_test.go). The voter may first lead a history of its own (fork_test.go).
//
// With "topology", a stage sums its input on one node that does not sync its logs. The node loses
// power, is put back from a snapshot, or is restored from its bucket, while the topology runs or
// not, and with one of several local directories (topology_test.go). Some seeds pass the input
// through a bundled stream. The table must be the sum.
//
// With "database", two instances of package twophase and two outbox relays share a model of
// PostgreSQL (database_test.go, atomic_test.go). They crash and pause, their commits take effect
// without a response, both relays get the lock, and InitProducerId arrives late. The database fails
// over to a standby that lacks commits, and a third instance runs on a dump. Between any two
// statements of a relay a waiting row may be updated, and while only one relay has the lock, also
// back to its previous content (outbox_test.go). A row's records must follow the order of its
// contents, and end with the last. The relays keep their rows, and those must be in the order of
// the records. At the end the brokers seem to be restored, and relays that crash send the kept rows
// again, or report the gap if those have expired. The restored receipt may be of another history,
// or may show that only one partition has lost its records. Or it shows no loss, and the relays are
// told to verify the topic (resend_test.go).
//
// # A mirror
//
// With "mirror", the cluster copies a second one over a slow link (mirror_test.go), while both have
// the faults below and a workload.Chain runs on the source, which also compacts and trims topics
// (source_test.go). Then the clients move, or the source dies, may return empty, and the promotion
// is forced. Only that may lose acknowledged records: those after its cut. Before it dies, the
// source may be put back in time, delete, replace or restore a topic, or have a log copied again
// (sourcepast_test.go). With "new-copies", the mirror restarts while it holds or installs such a
// copy, or the source is put back behind the copy's gaps (newcopies_test.go). With "limits", the
// source changes how much it compacts, perhaps while a broker is cut off (limits_test.go), or an
// outage outlasts a retention (outages_test.go). With "renames" it undeletes a topic under another
// name. With "lost-tail", it loses only what is not copied yet (losttail_test.go). With
// "lost-dir", a mirror of one node loses a log directory (lostdir_test.go). A promotion that keeps
// all records must leave no group ahead of them (ahead_test.go), and any must have its logs on disk
// (durable_test.go).
//
// # A bucket
//
// With "bucket", the cluster writes backups, and some topics are tiered, with short segments and
// consumers that begin late (bucket_test.go). The bucket fails, hangs, loses responses, and gets
// writes and deletions long after their sender has given up. No deletion may concern an object that
// a catalog needs (ledger_test.go). At a random moment, every backup must be complete, and one is
// restored beside the cluster (restore_test.go). That node is then cloned or put back, and all
// share the bucket (drill_test.go). With "revive", the cluster restores one of its topics
// (revive_test.go). No backup may tear a transaction. In the end the bucket must hold exactly the
// tiers and the last backup.
//
// # Faults
//
//   - Network: partitions in one or both directions, ports that drop traffic, delays, names that
//     point to another node, resets that lose a request or its response, and requests that arrive
//     again on a new connection. As in TCP, a connection keeps its order, and data that a partition
//     holds back arrives when it heals.
//   - Process: pauses, clean restarts and kills. After a kill, written data stays and dials are
//     refused. Many faults occur during a critical request, or between two disk operations.
//   - Machine: power loss, which loses unsynced writes and leaves connections silent; replacement
//     by an empty node after UnregisterBroker.
//   - Copies (copies_test.go): a node's disks are put back from an earlier moment, an emptied node
//     starts alone at its address, and a clone starts beside its original.
//   - Disk: hung, slow, full, failing and unreadable; segments, indexes, snapshots and whole
//     replicas that are cut or removed without a reboot.
//   - Time: clocks that differ by up to an hour, and days that pass while a node is away. Both
//     move only the clock by which records, transactions and sessions age.
//
// The operator also makes replicas copy their logs again, as "cluster verify --repair" does, during
// any fault.
//
// A fault script (faultscripts_test.go) leads the cluster into a state that random faults rarely
// reach: a failed or damaged replica on a node that is not restarted, a leader that is alone in its
// ISR or has an old image, a deposed coordinator, a lost add (provisional_test.go), a log start or
// a compacted gap within a dead leader's tail. It can hold back one kind of request, so that no
// node becomes suspect.
//
// Without flush.messages=1, only one node loses data until the ISRs are full again. With it, any
// node may lose power at any time. Raft uses its real store, in a temporary directory. The clients
// use neither TLS nor SASL.
//
// # Checks
//
//   - Every acknowledged record is at its offset. No record is duplicated or out of order.
//   - The segment files of all replicas are equal below the high watermark.
//   - All replicas serve the same committed records, or the same last value of each key, and have
//     the same last stable offset. If nothing was removed from their logs, they also have the same
//     aborted transactions. Unless their start has moved, they have the same producers.
//   - In every image (images_test.go), a reassignment stops no writes, a new replica avoids
//     cordons, an added one joins the ISR only with its history on disk, and the holder of a last
//     copy stays registered.
//   - A term has one leader, which is a voter and is confirmed only by voters. No change leaves the
//     voters without a running majority (quorum_test.go).
//   - No node removes a copy that the newest image counts as complete. In the end, each has exactly
//     its replicas, and each acknowledged reassignment has reached its target.
//   - The balancer comes to rest, with its factor and an odd number of voters. A removed node never
//     serves again, and a recovery reuses neither a producer id nor an epoch. Nor does a
//     rollback issue a producer id again.
//   - Each consumer has read exactly the records that its isolation level shows, in order.
//   - A transaction's records and offsets are visible together or not at all, in accordance with
//     what its producer was told.
//   - The committed changes of the database are the visible records, in the order of each account,
//     and twophase reports each outcome truly.
//   - An acknowledged group offset is never answered with an older one, or for a later topic of
//     the same name.
//   - No node reports that a log ends before an acknowledged record.
//   - In a fault script, the replicas in the ISR and the ELR have every acknowledged record, a
//     truncated committed record is kept, and an ended transaction is not verified.
//   - A clone and an emptied node stop and stay stopped. No node takes an intact disk for a copy.
//   - "cluster verify" finds no difference between equal replicas, and repairs a damaged one.
//   - The checks of workload.Groups hold for a consumer, a streams and a share group.
//   - Clients get only retriable and abortable errors.
//   - While a single fault lasts, writes and commits resume within the goal of lastingFaults.
//   - After the last fault, every client makes progress, the ISRs become full, and the last stable
//     offsets reach the high watermarks.
//   - No server panics, fails without a disk fault, floods the network, or leaves a goroutine.
//
// As in Kafka, a late InitProducerId may fence its own producer, and a late OffsetCommit may
// replace a newer offset. The checks allow these only if such a request has arrived.
//
// # Scenarios
//
// A scenario is a directed test on three nodes with the default timeouts. Most give the controller
// or another node one of lastingFaults forever, and measure when every partition takes writes and
// every coordinator commits again. --scenarios takes a regular expression, and --trace a name.
//
// TestRoundTrips puts three nodes at a fixed distance, and counts what writes and transactions
// take.
//
// # Replay
//
// The Go runtime orders goroutines, selects, timers and maps at random, even in a bubble.
// runtime.patch draws those choices from the seed, and the run script applies it as a build
// overlay. A seed then repeats every byte on the network, which the script verifies by a hash of
// the trace. It repeats a seed with more collections and in another directory, and prints the first
// lines that differ. Any change to the code gives a seed another history.
//
// A run cannot tell when its garbage is collected. The patch collects only while the whole bubble
// is blocked, keeps pools and weak pointers, and runs no finalizer. It hashes pointers and sorts a
// select's channels by serial numbers, because addresses depend on the collections. A run that
// reaches GOMEMLIMIT starts an ordinary collection, and fails for that reason.
//
// The patch also lets time pass while a goroutine waits for a mutex, and makes each Lock a point
// at which a goroutine may yield or pause. Without it, syncs take no time, disks do not hang, a
// pause affects only the network, and a seed does not replay.
//
// Check the patch with each new Go release.
package sim
