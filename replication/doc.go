// Package replication keeps the replicas of a partition equal. [Followers] copies the logs of the
// partitions that other nodes lead. [Leaders] maintains the in-sync replicas of those that this
// node leads. The reconciler tells both what the cluster metadata assigns.
//
// # In-sync replicas
//
// A [partition.Leader] proposes to add a follower when its fetch has reached the high watermark,
// and to remove one that has lagged for replica.lag.time.max.ms. Leaders sends proposals in batches
// and applies each response without waiting for the image. A proposal ends only when the partition
// epoch rises. Until then, the high watermark waits for the members of both the old and the new
// ISR, even if a retry was rejected. One goroutine sends the proposals until Leaders is closed.
//
// # Fetchers
//
// A fetcher is one goroutine with one connection to a leader. It sends Fetch in an incremental
// session (KIP-227) that lists only the partitions whose position has changed, appends the response
// and fetches again. The position of a fetch acknowledges the records before it. Up to 16 workers
// apply the parts of a response that may wait for the disk. A fetcher exits when it has no
// partitions.
//
// Each leader gets up to three fetchers. The tail fetcher serves the replicas that keep up. A
// replica that ends below the leader's high watermark cannot be in sync, and uses the catch-up
// fetcher or the throttled one until it reaches that offset. Large reads and throttles therefore
// never delay an acknowledgement. A replica outside the ISR counts as behind from the start.
//
// # Streams
//
// The tail fetcher asks to turn its connection into a stream; protocol.PutStream has the messages.
// The leader then sends batches as they are appended, so a write costs one round trip however many
// are in flight. The fetcher applies what has arrived, and acknowledges its position as it would in
// a fetch. Up to replica.fetch.response.max.bytes may be unconsumed. The leader holds no records
// for a stream, only an offset per partition. A leader of an earlier release declines, and so does
// a follower whose replica.fetch.min.bytes is above 1.
//
// A subscription begins like a fetch, with the checks of the leader epoch and for divergence.
// Within that epoch the leader's log only grows, so each later response continues the one before.
// The fetcher subscribes again whenever its log does not end where the leader will continue, and
// ignores the responses that were sent before the leader has seen that request. A fetcher that has
// sent nothing for replica.fetch.wait.max.ms asks for a sign of life.
//
// # Throttles
//
// Each side has one [Throttle] for the replicas that are behind (KIP-73). The leader's Fetch
// handler withholds the records of a throttled partition and serves the others. The throttled
// fetcher sets MaxBytes to its grant. Until that covers any batch, it sets MinBytes and MaxWaitMs
// to 0, which tells the leader to send nothing rather than a larger batch. While the high watermark
// waits for a replica, the leader spares it and reports no high watermark beyond its log end, which
// moves it to the tail fetcher.
//
// In a managed cluster, the replicas that a reassignment adds are throttled too. Where no rate is
// set, the node's [Pacer] chooses one from the latency of its produce requests.
//
// # Failures
//
// A partition that fails leaves the session and is retried with exponential backoff, because a new
// leader may learn of its role after its followers. No long poll lasts beyond the next retry. A new
// assignment ends a long poll by closing its connection. Polls are short after an assignment, so a
// burst of assignments closes a connection only once.
//
// # Invariants
//
//   - A fetcher changes a replica only through a [partition.Follower], which rejects responses from
//     an earlier leader epoch or position. A role change therefore never waits for a fetcher.
//   - Followers.mu is acquired before link.mu and Throttle.mu. None is held during I/O.
//
// # Files
//
// followers.go assigns replicas to fetchers, fetcher.go is the fetch loop, stream.go its form for a
// stream, session.go builds its requests, link.go holds its connection, and realign.go restarts a
// log. leaders.go and isr.go maintain the ISR. throttle.go has the token buckets, and
// adaptiverate.go and pacer.go the adaptive throttle.
package replication
