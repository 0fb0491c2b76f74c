// Package access authorizes Kafka requests and audits administrative changes.
//
//	request -> rule -> handler -> amendment -> audit -> response
//	             |                               ^
//	             +----------- rejection ---------+
//
// The matrix in matrix.go has one rule per API. A rule either rejects the request, or removes the
// entries that the client may not use and later adds their errors to the response. It also removes
// from the response what the client may not see.
//
// # Invariants
//
//   - A request for an API without a rule closes the connection.
//   - A denial is the same whether or not the named resource exists.
//   - A rule rejects an unknown topic ID itself, because the topic could appear before the handler
//     looks it up. A known ID never changes its name.
//   - A handler may receive an empty list, because a rule removed every entry. It must not treat
//     that as "all".
//   - An allowed Produce or Fetch allocates nothing here.
//   - In-process requests are trusted.
//
// A few checks need a handler's state, so the handler calls the [Guard]: the partitions of a fetch
// session, automatic topic creation, the pages of DescribeTopicPartitions, and delegation tokens.
//
// # Concurrency
//
// A decision reads one immutable image. The only locks are those that limit the logs; they are
// leaves.
//
// # Files
//
// Start with matrix.go and check.go. The rules are grouped by area, such as records.go and
// topics.go. audit.go, changes.go and log.go write the audit log.
package access
