// Package fetch tracks the partitions of a Fetch request, from its session to its encoded response.
//
// With a session (KIP-227), a client lists its partitions once and then sends only changes, and
// responses omit the partitions that have not changed. A follower's session also avoids reading
// them; see subscription.go.
//
// A handler calls [Sessions.Begin] to fill a [Response] with entries, stores a read result in each
// entry, and calls [Response.UpdateSession]. The connection then writes and releases the response.
// Only one goroutine at a time may use a Response.
//
// cache.go holds the sessions, session.go the partitions of one, and encode.go writes responses.
// A [Stream] takes the place of a session for a follower that is sent records without asking.
// sessionShard.mu and a partition's view lock are acquired before session.mu and Stream.mu.
package fetch
