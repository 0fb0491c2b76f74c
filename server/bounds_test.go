package server

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// useIDs uses a group, a transactional ID and a producer ID, and returns the three error codes.
func (c *client) useIDs(name string, producerID int64, sequence int32) string {
	commit := do(c, offsetCommit(8, name, "", -1, 1, "t", 0))
	_, code := txnClient{c}.init(4, name, txncoordinator.NoProducer)
	b := batchOf(c.t, protocol.BatchSpec{ProducerID: producerID, BaseSequence: sequence}, 1, 1)
	return codeNames(commit.Topics[0].Partitions[0].ErrorCode, code,
		do(c, produceRequest(9, "t", 0, 1, b)).Topics[0].Partitions[0].ErrorCode)
}

func TestIDsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := memoryStorage(t, "max.groups=2", "max.transactional.ids=2", "max.producer.ids=2",
			"offsets.retention.minutes=1", "transactional.id.expiration.ms=60000",
			"producer.id.expiration.ms=60000", "connections.max.idle.ms=-1")
		lines := new(testenv.LogBuffer)
		o.Listen = listenInMemory
		o.Logger = slog.New(slog.NewTextHandler(lines, nil))
		c := dial(t, startServerWith(t, o))
		c.findCoordinator()
		c.createTopic("t", 1)
		equal(t, "first", c.useIDs("x", 1, 0), "0 0 0")
		equal(t, "long names count twice", c.useIDs(strings.Repeat("n", 513), 1, 1),
			"POLICY_VIOLATION POLICY_VIOLATION 0")
		equal(t, "second, on another shard", c.useIDs("a", 2, 0), "0 0 0")
		for range 2 {
			equal(t, "third", c.useIDs("b", 3, 0),
				"POLICY_VIOLATION POLICY_VIOLATION POLICY_VIOLATION")
		}
		equal(t, "join", codeNames(do(c, joinRequest(5, "b", "")).ErrorCode),
			"POLICY_VIOLATION")
		equal(t, "first again", c.useIDs("x", 1, 2), "0 0 0")
		equal(t, "log", fmt.Sprint(lines.Count("setting=max.groups"),
			lines.Count("setting=max.transactional.ids"), lines.Count("max.producer.ids is 2")),
			"1 1 1")
		time.Sleep(2 * time.Hour)
		equal(t, "after expiry", c.useIDs("b", 3, 0), "0 0 0")
	})
}

func TestDataBeyondBoundsKeepsWorking(t *testing.T) {
	dir := t.TempDir()
	useBoth := func(c *client, sequence int32) {
		c.findCoordinator()
		equal(t, "x", c.useIDs("x", 1, sequence), "0 0 0")
		equal(t, "a", c.useIDs("a", 2, sequence), "0 0 0")
	}
	withBroker(t, testConfig(t, dir), func(c *client) {
		c.createTopic("t", 2)
		useBoth(c, 0)
	})
	withBroker(t, testConfig(t, dir, "max.groups=1", "max.transactional.ids=1",
		"max.producer.ids=1", "max.topics=1", "max.partitions=1"), func(c *client) {
		useBoth(c, 1)
		equal(t, "new", c.useIDs("b", 3, 0), "POLICY_VIOLATION POLICY_VIOLATION POLICY_VIOLATION")
		equal(t, "raise", c.alter(brokerResource, "", "max.groups=3", "max.transactional.ids=3",
			"max.producer.ids=3"), "0 null")
		equal(t, "raised", c.useIDs("b", 3, 0), "0 0 0")
	})
}

func TestDecompressedBatchesAreBounded(t *testing.T) {
	c := dial(t, startServer(t, "max.decompressed.batch.bytes=100000"))
	c.createTopic("t", 1)
	produce := func(codec protocol.Codec, records int) string {
		spec := protocol.BatchSpec{Codec: codec, ProducerID: -1}
		resp := do(c, produceRequest(9, "t", 0, 1, batchOf(t, spec, records, 1000)))
		p := resp.Topics[0].Partitions[0]
		return fmt.Sprint(codeName(p.ErrorCode), " ", orNull(p.ErrorMessage))
	}
	for codec := protocol.CodecGzip; codec <= protocol.CodecZstd; codec++ {
		equal(t, codec.String(), produce(codec, 98), "0 null")
		equal(t, codec.String(), produce(codec, 99),
			"MESSAGE_TOO_LARGE The decompressed batch is too large; "+
				"max.decompressed.batch.bytes is 100000.")
	}
	equal(t, "uncompressed", produce(protocol.CodecNone, 99), "0 null")
}

func TestOnlyCoordinatorsWriteMarkersBeyondTheBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lines := startGuarded(t, "max.producer.ids=1")
		_, c := prepareTxns(t, s)
		for _, topic := range []string{"t", transactionsTopic} {
			abort := func(producerID int64) int16 {
				m := kmsg.WriteTxnMarkersRequestMarker{ProducerID: producerID}
				m.Topics = append(m.Topics,
					kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: topic, Partitions: []int32{0}})
				return do(c.client, &kmsg.WriteTxnMarkersRequest{
					Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{m},
				}).Markers[0].Topics[0].Partitions[0].ErrorCode
			}
			equal(t, topic, codeNames(abort(77), abort(78),
				abort(77)), "0 POLICY_VIOLATION 0")
		}
		equal(t, "log", fmt.Sprint(lines.Count("max.producer.ids is 1")), "1")
		p := c.mustInit("a")
		c.add(3, "a", p, "t-0")
		c.end(3, "a", p, false)
		synctest.Wait()
		equal(t, "markers", fmt.Sprint(s.replicas.Get("t", 0).Offsets().End), "3")
	})
}
