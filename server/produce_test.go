package server

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// formatProduce formats each partition as "topic-index error@offset message".
func formatProduce(resp *kmsg.ProduceResponse) string {
	var rows []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			row := fmt.Sprintf("%s-%d %v@%d", t.Topic, p.Partition, codeName(p.ErrorCode),
				p.BaseOffset)
			if p.ErrorMessage != nil {
				row += " " + *p.ErrorMessage
			}
			rows = append(rows, row)
		}
	}
	return strings.Join(rows, ", ")
}

// addPartition adds a partition to a produce request.
func addPartition(req *kmsg.ProduceRequest, topic string, partition int32, records []byte) {
	more := produceRequest(req.Version, topic, partition, req.Acks, records)
	req.Topics = append(req.Topics, more.Topics...)
}

// A malformed batch gets Kafka's error and appends nothing.
func TestProduceRejectsMalformedBatches(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	b := batch(t, 1, 10)
	change := func(f func(b []byte)) []byte {
		changed := append([]byte(nil), b...)
		f(changed)
		return changed
	}
	zstd := protocol.BatchSpec{
		Codec: protocol.CodecZstd, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}
	noProducer := protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, Transactional: true,
	}
	for name, row := range map[string]struct {
		version int16
		records []byte
		want    string
	}{
		"null":        {9, nil, "t-0 INVALID_RECORD@-1"},
		"empty":       {9, []byte{}, "t-0 INVALID_RECORD@-1"},
		"truncated":   {9, b[:40], "t-0 INVALID_RECORD@-1"},
		"two batches": {9, append(append([]byte(nil), b...), b...), "t-0 INVALID_RECORD@-1"},
		"trailing garbage": {9, append(append([]byte(nil), b...), make([]byte, 30)...),
			"t-0 CORRUPT_MESSAGE@-1"},
		"magic 1": {9, change(func(b []byte) { b[16] = 1 }), "t-0 INVALID_RECORD@-1"},
		"magic 5": {9, change(func(b []byte) { b[16] = 5 }),
			"t-0 CORRUPT_MESSAGE@-1 Invalid magic found in record: 5"},
		"no length": {9, change(func(b []byte) { copy(b[8:], []byte{0, 0, 0, 5}) }),
			"t-0 CORRUPT_MESSAGE@-1 Record size 5 is less than the minimum record overhead (14)"},
		"wrong CRC": {9, change(func(b []byte) { b[len(b)-1] ^= 1 }),
			"t-0 CORRUPT_MESSAGE@-1"},
		"zstd before v7": {6, batchOf(t, zstd, 3, 10), "t-0 UNSUPPORTED_COMPRESSION_TYPE@-1"},
		"txn without id": {9, batchOf(t, noProducer, 1, 10),
			"t-0 TRANSACTIONAL_ID_AUTHORIZATION_FAILED@-1"},
		"too large": {9, batch(t, 1, 1_100_000), "t-0 MESSAGE_TOO_LARGE@-1"},
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, s)
			got := formatProduce(do(c, produceRequest(row.version, "t", 0, 1, row.records)))
			if got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
	half := append(append([]byte(nil), b...), b[:40]...)
	if got := formatProduce(do(c, produceRequest(9, "t", 0, 1, half))); got != "t-0 0@0" {
		t.Errorf("batch with the beginning of another: %s", got)
	}
}

// Each partition gets one result, and its last entry wins.
func TestProduceResultsPerPartition(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 2)
	req := produceRequest(9, "t", 0, 1, batch(t, 1, 10))
	addPartition(req, "nope", 0, batch(t, 1, 10))
	addPartition(req, "t", 7, batch(t, 1, 10))
	addPartition(req, "t", 0, batch(t, 3, 10))
	addPartition(req, "__consumer_offsets", 0, batch(t, 1, 10))
	equal(t, "response", formatProduce(do(c, req)),
		"t-7 UNKNOWN_TOPIC_OR_PARTITION@-1, t-0 0@0, nope-0 UNKNOWN_TOPIC_OR_PARTITION@-1, "+
			"__consumer_offsets-0 UNKNOWN_TOPIC_OR_PARTITION@-1")
	if got := c.produce("t", 0, batch(t, 1, 10)); got != 3 {
		t.Errorf("the next offset is %d", got)
	}
	req.Acks = 2
	equal(t, "acks=2", formatProduce(do(c, req)),
		"t-7 UNKNOWN_TOPIC_OR_PARTITION@-1, t-0 INVALID_REQUIRED_ACKS@-1, nope-0 "+
			"UNKNOWN_TOPIC_OR_PARTITION@-1, __consumer_offsets-0 UNKNOWN_TOPIC_OR_PARTITION@-1")
	// A large request uses the maps of produceIndex.
	large := produceRequest(9, "t", 0, 1, batch(t, 1, 10))
	for range 50 {
		addPartition(large, "t", 1, batch(t, 1, 10))
	}
	addPartition(large, "t", 0, batch(t, 2, 10))
	equal(t, "large", formatProduce(do(c, large)), "t-1 0@0, t-0 0@4")
}

// acks=0 has no response, so an error closes the connection.
func TestAcksZeroIsSilent(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	c.send(produceRequest(9, "t", 0, 0, batch(t, 2, 10)))
	if got := c.produce("t", 0, batch(t, 1, 10)); got != 2 {
		t.Errorf("base offset %d", got)
	}
	c.send(produceRequest(9, "nope", 0, 0, batch(t, 2, 10)))
	c.expectClosed()
}

func TestProduceByTopicID(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	id := c.createTopic("t", 1)
	req := produceRequest(13, "", 0, -1, batch(t, 1, 10))
	req.Topics[0].TopicID = id
	if p := do(c, req).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Errorf("error %d", p.ErrorCode)
	}
	req = produceRequest(13, "", 0, -1, batch(t, 1, 10))
	req.Topics[0].TopicID = [16]byte{1}
	if p := do(c, req).Topics[0].Partitions[0]; p.ErrorCode != kerr.UnknownTopicID.Code {
		t.Errorf("unknown id: error %d", p.ErrorCode)
	}
}

// initProducer gets a producer ID for a transactional ID.
func (c *client) initProducer(transactionalID string) (id int64, epoch int16) {
	c.t.Helper()
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version = 4
	find.CoordinatorType = 1
	find.CoordinatorKeys = []string{transactionalID}
	if code := do(c, find).Coordinators[0].ErrorCode; code != 0 {
		c.t.Fatalf("find coordinator: error %d", code)
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 4
	req.TransactionalID = &transactionalID
	req.TransactionTimeoutMillis = 60_000
	req.ProducerID = -1
	req.ProducerEpoch = -1
	resp := do(c, req)
	if resp.ErrorCode != 0 {
		c.t.Fatalf("init producer id: error %d", resp.ErrorCode)
	}
	return resp.ProducerID, resp.ProducerEpoch
}

func txnProduce(
	version int16, tid, topic string, partition int32, b protocol.Batch,
) *kmsg.ProduceRequest {
	req := produceRequest(version, topic, partition, -1, b)
	req.TransactionID = &tid
	return req
}

// The version determines whether the partition is verified or added, and the error for a partition
// outside the transaction.
func TestTransactionalProduceBelongsToItsTransaction(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 3)
	pid, epoch := c.initProducer("tid")
	txn := func(seq int32) protocol.BatchSpec {
		return protocol.BatchSpec{
			ProducerID: pid, ProducerEpoch: epoch, BaseSequence: seq, Transactional: true,
		}
	}
	for version, want := range map[int16]string{
		10: "t-0 INVALID_TXN_STATE@-1 Partition was not added to the transaction",
		11: "t-0 TRANSACTION_ABORTABLE@-1",
	} {
		got := formatProduce(do(c, txnProduce(version, "tid", "t", 0, batchOf(t, txn(0), 1, 10))))
		if got != want {
			t.Errorf("v%d: got %s, want %s", version, got, want)
		}
	}
	equal(t, "v12", formatProduce(do(c, txnProduce(12, "tid", "t", 0, batchOf(t, txn(0), 1, 10)))),
		"t-0 0@0")
	equal(t, "v11 within the transaction",
		formatProduce(do(c, txnProduce(11, "tid", "t", 0, batchOf(t, txn(1), 1, 10)))), "t-0 0@1")
	two := txnProduce(11, "tid", "t", 0, batchOf(t, txn(2), 1, 10))
	other := txn(0)
	other.ProducerID++
	addPartition(two, "t", 1, batchOf(t, other, 1, 10))
	want := "t-0 INVALID_PRODUCER_ID_MAPPING@-1 Transactional records contained more than one " +
		"producer ID, t-1 INVALID_PRODUCER_ID_MAPPING@-1 " +
		"Transactional records contained more than one producer ID"
	if got := formatProduce(do(c, two)); got != want {
		t.Errorf("two producers: got %s", got)
	}

	poll := fetchRequest(12, "t", 0, 0)
	poll.IsolationLevel = 1
	p := do(c, poll).Topics[0].Partitions[0]
	if p.LastStableOffset != 0 || p.HighWatermark != 2 || len(p.RecordBatches) != 0 {
		t.Errorf("open transaction: last stable offset %d, high watermark %d, %d bytes",
			p.LastStableOffset, p.HighWatermark, len(p.RecordBatches))
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.Version = 4
	end.TransactionalID = "tid"
	end.ProducerID = pid
	end.ProducerEpoch = epoch
	if code := do(c, end).ErrorCode; code != 0 {
		t.Fatalf("end: error %d", code)
	}
	poll.MaxWaitMillis = 5000
	p = do(c, poll).Topics[0].Partitions[0]
	if p.LastStableOffset != 3 || len(p.AbortedTransactions) != 1 ||
		p.AbortedTransactions[0].FirstOffset != 0 {
		t.Errorf("aborted transaction: last stable offset %d, aborted %v",
			p.LastStableOffset, p.AbortedTransactions)
	}
}

// A batch that Java consumers cannot read is rejected with an explanation and uses no offset.
func TestProduceRejectsFramingUnreadableByJava(t *testing.T) {
	c := dial(t, startServer(t))
	c.createTopic("t", 1)
	spec := protocol.BatchSpec{
		Codec: protocol.CodecLZ4, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}
	good := batchOf(t, spec, 2, 10)
	const independent = "\x04\x22\x4d\x18\x60\x40\x82"
	for _, row := range []struct{ header, want string }{
		{"\x04\x22\x4d\x18\x40\x40\xc0", "t-0 INVALID_RECORD@-1 lz4 frame has linked blocks"},
		{"\x50\x2a\x4d\x18\x00\x00\x00\x00" + independent,
			"t-0 INVALID_RECORD@-1 lz4 frame is skippable"},
		{independent + "\x00\x00\x00\x00" + independent,
			"t-0 INVALID_RECORD@-1 lz4 frame ends before the last record"},
		{independent, "t-0 0@0"},
	} {
		b := []byte(strings.Replace(string(good), independent, row.header, 1))
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		binary.BigEndian.PutUint32(b[17:],
			crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		got := formatProduce(do(c, produceRequest(9, "t", 0, 1, b)))
		if !strings.HasPrefix(got, row.want) {
			t.Errorf("got %s, want %s", got, row.want)
		}
	}
}
