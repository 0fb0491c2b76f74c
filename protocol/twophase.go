package protocol

import "math"

// NoTransactionTimeout is the timeout, in milliseconds, of a transaction that takes part in a
// two-phase commit (KIP-939). Only its owner or an operator ends it.
const NoTransactionTimeout = math.MaxInt32
