// Package quota enforces Kafka's client quotas and connection rates.
//
// A quota is a limit on a rate. The cluster metadata assigns quotas to users, client ids and IP
// addresses, and each broker measures its own clients. A client beyond a quota gets its response at
// once, with a throttle time, and its connection is not read for that long.
//
// # Invariants
//
//   - Every request sees the quotas of the current image. Counters hold usage only, so a changed
//     quota applies to what they have already counted.
//   - A client is counted only for the kinds of quota that apply to it.
//   - The number and the size of counters are bounded, whatever names clients choose.
//
// # Concurrency
//
// A [Manager] is safe for concurrent use. It has no goroutines or timers, and its locks are leaves.
// The types in rate.go are pure: callers pass the time and the limit.
//
// # Files
//
// manager.go wraps every handler. rules.go finds a client's quota, and rate.go and counters.go
// measure its usage. fetch.go, mutations.go and connections.go hold the other kinds of quota.
package quota
