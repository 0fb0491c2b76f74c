package dataapi

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// finish copies the results to the response.
func (p *produceOp) finish() {
	for i := range p.entries {
		e := &p.entries[i]
		if e.err != nil {
			p.fail(e, e.err, e.appended.LogStart)
		}
		if e.written { // even after a timeout
			out := p.result(e)
			out.BaseOffset = e.appended.BaseOffset
			out.LogAppendTime = e.appended.LogAppendTime
			out.LogStartOffset = e.appended.LogStart
		}
	}
}

func (p *produceOp) result(e *produceEntry) *kmsg.ProduceResponseTopicPartition {
	return &p.resp.Topics[e.at[0]].Partitions[e.at[1]]
}

// fail sets the error of one partition in the response.
func (p *produceOp) fail(e *produceEntry, err error, logStart int64) {
	p.failed = true
	out := p.result(e)
	out.ErrorCode = p.h.CodeOf(err, "topic", e.topic, "partition", out.Partition)
	// If its last batch is deleted, franz-go takes a fencing error for lost producer state. It gets
	// a new epoch, which aborts the transaction, and commits the rest as if it were the whole.
	out.LogStartOffset = logStart
	if logStart > 0 && p.req.TransactionID != nil {
		out.LogStartOffset = -1
	}
	p.h.Metrics.produceErrors.inc(out.ErrorCode)
	if m, ok := errors.AsType[*handler.MessageError](err); ok {
		out.ErrorMessage = &m.Message
	}
	if framing, ok := errors.AsType[protocol.FramingError](err); ok {
		out.ErrorMessage = new(framing.Error())
	}
	if records, ok := errors.AsType[*partition.RecordErrors](err); ok {
		out.ErrorMessage = &records.Message
		for _, r := range records.Records {
			bad := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			bad.RelativeOffset = r.BatchIndex
			bad.ErrorMessage = &r.Message
			out.ErrorRecords = append(out.ErrorRecords, bad)
		}
	}
	if out.ErrorCode == kerr.NotLeaderForPartition.Code && p.req.Version >= 10 {
		p.addLeaderHint(e, out)
	}
}

// addLeaderHint adds the partition's current leader to the response (KIP-951).
func (p *produceOp) addLeaderHint(e *produceEntry, out *kmsg.ProduceResponseTopicPartition) {
	leader, epoch := p.h.LeaderOf(e.topic, out.Partition)
	out.CurrentLeader.LeaderID = leader
	out.CurrentLeader.LeaderEpoch = epoch
	host, port, rack, ok := p.h.LeaderEndpoint(p.request, leader)
	if !ok || slices.ContainsFunc(p.resp.Brokers, func(b kmsg.ProduceResponseBroker) bool {
		return b.NodeID == leader
	}) {
		return
	}
	b := kmsg.ProduceResponseBroker{NodeID: leader, Host: host, Port: port, Rack: rack}
	p.resp.Brokers = append(p.resp.Brokers, b)
}

// rejectAll sets the same error for every partition.
func (p *produceOp) rejectAll(err error) {
	p.failed = true
	code := p.h.CodeOf(err)
	p.h.Metrics.produceErrors.inc(code)
	for i := range p.resp.Topics {
		t := &p.resp.Topics[i]
		for j := range t.Partitions {
			out := kmsg.NewProduceResponseTopicPartition()
			out.Partition = t.Partitions[j].Partition
			out.ErrorCode = code
			out.BaseOffset = -1
			if m, ok := errors.AsType[*handler.MessageError](err); ok {
				out.ErrorMessage = &m.Message
			}
			t.Partitions[j] = out
		}
	}
	p.resp.Brokers = nil
}
