// Package flex reads and writes Kafka's flexible encoding (KIP-482), for the records of the
// metadata log and the internal topics that kmsg lacks.
//
// Integers are big-endian. A string or list starts with its length + 1 as a uvarint, or 0 for null.
// Every struct ends with its tagged fields:
//
//	count uvarint | count × (tag uvarint | length uvarint | value)
//
// The keys of internal topics are not flexible; see [Writer.KeyString].
//
// A Reader or Writer is owned by one goroutine.
package flex
