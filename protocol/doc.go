// Package protocol implements Kafka's wire format: frames, request and response headers, record
// batches, and the client side of a connection. Package kmsg defines the messages. This package has
// no broker logic and uses no files.
//
// # Record batch
//
// All numbers are big-endian; varints are zig-zag encoded (protobuf's sint).
//
//	 0  8  base offset        set by the broker, not covered by the CRC
//	 8  4  length             bytes after this field
//	12  4  leader epoch       set by the broker, not covered by the CRC
//	16  1  magic              2
//	17  4  CRC-32C            covers everything from byte 21
//	21  2  attributes         bits 0-2 codec, 3 log append time, 4 transactional,
//	                          5 control, 6 delete horizon
//	23  4  last offset delta
//	27  8  base timestamp     ms; the delete horizon if bit 6 is set
//	35  8  max timestamp      ms
//	43  8  producer id        -1 if none
//	51  2  producer epoch     -1 if none
//	53  4  base sequence      -1 if none
//	57  4  record count
//	61  …  records            compressed together if there is a codec
//
//	record      length varint | attributes int8 (0) | timestamp delta varlong |
//	            offset delta varint | key | value | headers
//	key, value  length varint, -1 for null | bytes
//	headers     count varint | { key (UTF-8, not null) | value }
//
// The codecs are 0 none, 1 gzip, 2 snappy, 3 lz4 and 4 zstd. An append preserves unknown attribute
// bits, and compaction clears them in a batch that it rewrites. Sequence numbers wrap from 2^31-1
// to 0. With log append time, each record's timestamp is the max timestamp. Otherwise it is
// relative to the base timestamp, even if that is a delete horizon.
//
// Compaction keeps the last offset delta, even if it removes the last record. It can reduce a batch
// to its header, with no records, no codec and a base timestamp of -1.
//
// Before an append, the broker sets the base offset and the leader epoch in place. If it must also
// correct bit 3 or the max timestamp, it recomputes the CRC. The rest is stored as sent, unless
// compression.type requires another codec.
//
// Invariant: a Batch returned by SplitBatch or AppendBatch is at least BatchHeaderLen long, and its
// length field matches the slice.
//
// # Frames
//
//	frame            size int32 | header | body
//	request header   key int16 | version int16 | correlation id int32 |
//	                 client id nullable string | tags (flexible versions)
//	response header  correlation id int32 | tags (flexible versions, except ApiVersions)
//
// # Extensions
//
// Oncelog adds these tagged fields to Kafka's messages. Kafka, and a release that lacks one, skips
// it. The named file has the encoding.
//
//	message                        tag    content                      file
//	AddPartitionsToTxn, topic      101    topic id                     markerstamp.go
//	BrokerHeartbeat                10000  supported features           cluster/newfeatures.go
//	BrokerHeartbeat                10001  log ends                     cluster/longestlog.go
//	BrokerHeartbeat                10002  sizes and traffic            cluster/load.go
//	DescribeCluster and response   100    a query and its report       protocol/report/report.go
//	DescribeCluster                102    a node's payload             protocol/report/report.go
//	DescribeCluster and response   120    a fault event and its error  faults/node.go
//	EndTxn                         100    start of the transaction     abortstart.go
//	Envelope                       10000  SASL mechanism               membership/envelope.go
//	Envelope                       10001  a console user's request     membership/relay.go
//	Envelope response              10000  index of the image           membership/envelope.go
//	Fetch response, partition      100    removal horizon              removals.go
//	ListOffsets response           100    producer snapshot            producers.go
//	ListOffsets response           101    its windows                  producers.go
//	ShareAcknowledge and response  100    queue counts                 queuecounts.go
//	UnregisterBroker               100    give up last copies          forced.go
//	UnregisterBroker and response  101    a command and its result     report/management.go
//	UnregisterBroker               102    a node's payload             protocol/report/report.go
//	WriteTxnMarkers                100    sender and generation        markerstamp.go
//	WriteTxnMarkers, topic         100    leader epochs                markerstamp.go
//	WriteTxnMarkers, topic         101    topic id                     markerstamp.go
//
// # Untrusted input
//
// A string has at most 32,767 bytes, also in flexible versions. kmsg would overflow the length
// silently, so this package rejects longer strings and shortens error messages.
//
// A length from the wire never causes an allocation by itself. Frame buffers grow as data arrives.
// Before kmsg decodes a request, its arrays are checked against a memory budget, using schemas
// generated from kmsg's decoders (schema.go). Decompression streams through a window: Batch.Walk
// and Batch.Rebuild use constant memory at any compression ratio, and RecordReader holds one
// record. Batch.WalkBounded also limits the output, and so the time.
//
// # Compression
//
// Libraries do the block compression. This package parses the framing around the blocks, because
// each library accepts a different set of frames than Kafka does. Batch.WalkProduced accepts what
// Kafka's Java client can read, so that no appended batch blocks a consumer. The other readers
// accept anything that Kafka or a release of this broker may have appended, such as linked lz4
// blocks. testdata/kafka-4.4-forms.txt lists the framings with Kafka's response to each.
//
// # Concurrency
//
// Client is safe for concurrent use. All other values are owned by one goroutine. Decoders,
// encoders and windows are pooled. Reading a zstd batch with a large window may block until another
// reader is closed (zstd.go), so a goroutine must not read two batches at once.
//
// A Client has one reader goroutine until its connection closes. Its locks are acquired in the
// order slots, sending, mu. sending is held across a write, which it exists to serialize.
package protocol
