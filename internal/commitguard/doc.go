// Package commitguard keeps a franz-go producer from committing across a restart of the brokers.
//
// Brokers that return from a snapshot or a power failure may have an open transaction with only a
// part of its acknowledged records. The client would connect again and commit that part. A restart
// always breaks a connection, so a [Guard] lets no EndTxn follow a broken one. The client also
// drops connections without an error. So an EndTxn may use only the connection that led to the
// coordinator when the transaction began. Otherwise the caller counts the records, or aborts and
// writes them again.
//
// A Guard is safe for concurrent use, and its lock is a leaf. The package has no goroutines.
package commitguard
