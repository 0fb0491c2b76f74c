// Package controlmarkers encodes and decodes transaction markers and the index of aborted
// transactions. It is the only package that builds control records. It does no I/O.
//
// # Marker
//
// A marker is a transactional control batch (attributes 0x30) of one record and exactly 78 bytes.
// It occupies one offset, is never compressed, and has no sequence number:
//
//	+----------------------- batch header, 61 bytes ------------------------+
//	| ... attributes 0x30 | lastOffsetDelta 0 | timestamp twice |           |
//	| producerId | producerEpoch | baseSequence -1 | recordCount 1          |
//	+-----------------------------------------------------------------------+
//	| length 16 | attributes 0 | timestampDelta 0 | offsetDelta 0           |   1 byte each
//	| keyLength 4 | key: version int16 (0), type int16 (0 abort, 1 commit)  |
//	| valueLength 6 | value: version int16 (0), coordinatorEpoch int32      |
//	| headerCount 0                                                         |
//	+-----------------------------------------------------------------------+
//
// Decoding accepts higher versions and longer keys and values, and skips unknown types.
//
// # Aborted transactions
//
// A `.txnindex` file belongs to the segment that holds the abort markers. It is a sequence of
// 34-byte entries:
//
//	+---------+------------+-------------+------------+------------------+
//	| version | producerId | firstOffset | lastOffset | lastStableOffset |
//	| int16   | int64      | int64       | int64      | int64            |
//	+---------+------------+-------------+------------+------------------+
//
// lastOffset is the offset of the marker, and strictly increases. lastStableOffset is the last
// stable offset just after the marker. A search for transactions that began below some offset can
// stop at the first entry whose lastStableOffset reaches that offset.
//
// marker.go encodes markers, aborted.go the index, and version.go lists the transaction versions.
package controlmarkers
