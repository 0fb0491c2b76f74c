package relay

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/request"
	"oncelog/protocol"
)

// A bookmark names a record in the topic of the receipts. Its offset alone proves nothing, because
// the relays of other tables fill the topic again after a restore. The producer's id and epoch
// repeat then too.
type bookmark struct {
	offset, producerID int64
	epoch              int16
	timestamp          int64 // in milliseconds
}

// A presence says whether the brokers have a record.
type presence int

const (
	present presence = iota
	compacted
	trimmed // The log begins after the record.
	lost
)

// find looks for a record that was committed. Unless cluster is "", the brokers must have that id.
func (r *relay) find(ctx context.Context, b bookmark, cluster string) (presence, error) {
	ctx, cancel := context.WithTimeout(ctx, watchInterval)
	defer cancel()
	m, err := r.client.Metadata(ctx, kclient.NamedTopics(r.ReceiptsTopic))
	if err != nil {
		return lost, err
	}
	topic := m.Topics[0]
	if cluster != "" && *cmp.Or(m.ClusterID, new("")) != cluster ||
		topic.ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return lost, nil
	}
	for _, p := range topic.Partitions {
		if p.Partition != 0 || p.Leader < 0 {
			continue
		}
		req := request.Fetch(1, true)
		request.AddPartition(req, r.ReceiptsTopic, 0, b.offset, 1)
		resp, err := req.RequestWith(ctx, r.client.At(r.client.Brokers[p.Leader]))
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return lost, cmp.Or(err, errNoAnswer)
		}
		return b.presenceIn(&resp.Topics[0].Partitions[0])
	}
	return lost, errNoAnswer
}

var errNoAnswer = errors.New("the brokers do not show the receipts")

// presenceIn judges the result of a fetch at the bookmark.
func (b bookmark) presenceIn(p *kmsg.FetchResponseTopicPartition) (presence, error) {
	batch, _, err := protocol.SplitBatch(p.RecordBatches)
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code:
		return lost, nil
	case p.ErrorCode != 0:
		return lost, kerr.ErrorForCode(p.ErrorCode)
	case p.HighWatermark <= b.offset: // A new leader may have a low one.
		return lost, errEmpty
	case err != nil: // A transaction is open.
		return lost, errNoAnswer
	}
	for _, aborted := range p.AbortedTransactions {
		if aborted.ProducerID == b.producerID && aborted.FirstOffset <= b.offset {
			return lost, nil
		}
	}
	switch h := batch.Header(); {
	case h.BaseOffset > b.offset:
		return compacted, nil
	case h.ProducerID == b.producerID && h.ProducerEpoch == b.epoch && !h.Control() &&
		(h.MaxTimestamp == b.timestamp || h.LogAppendTime()):
		return present, nil
	}
	return lost, nil
}

var errEmpty = errors.New("the receipts end before the relay's last record")
