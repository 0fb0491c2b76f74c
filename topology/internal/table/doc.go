// Package table stores the keys and encoded values of one lane, in memory or on disk.
//
// A table is a cache of a lane log up to an offset. It holds committed data only, but the log
// may have gone back since. So package lane compares its sum with the log's before each use. A file
// that fails validation is discarded and rebuilt from the log.
//
// A table is owned by one goroutine.
//
// # Snapshot format
//
// Each field is a uvarint length followed by that many bytes. Keys are in ascending order.
//
//	"oncelog table 1\n" | Position as JSON | key | value | key | value ... | CRC-32C, big-endian
//
// # Database format
//
// A bbolt file with the bucket "table1". Key "k"+KEY holds a value, and key "state" holds position
// and size as JSON. Each ends with the CRC-32C of its key and value. A read verifies the entry
// that it finds, or the two around an absent key. Page headers and the free list have no checksum.
package table
