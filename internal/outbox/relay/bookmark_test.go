package relay

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

func TestOnlyACommittedRecordOfTheRelayIsPresent(t *testing.T) {
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: 7, ProducerEpoch: 3},
		[]protocol.Record{{}})
	if err != nil {
		t.Fatal(err)
	}
	fetched := kmsg.FetchResponseTopicPartition{HighWatermark: 2, RecordBatches: batch}
	own := bookmark{producerID: 7, epoch: 3}
	want := func(b bookmark, want presence, wantErr error) {
		t.Helper()
		if got, err := b.presenceIn(&fetched); got != want || err != wantErr {
			t.Errorf("got %d, %v", got, err)
		}
	}
	want(own, present, nil)
	want(bookmark{producerID: 8, epoch: 3}, lost, nil)
	want(bookmark{producerID: 7, epoch: 3, timestamp: 1}, lost, nil)
	fetched.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{
		{ProducerID: 7},
	}
	want(own, lost, nil)
	fetched.RecordBatches = nil
	want(own, lost, errNoAnswer)
}
