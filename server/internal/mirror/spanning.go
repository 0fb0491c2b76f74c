package mirror

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/partition"
	"oncelog/protocol"
)

// A source that has lost a commit marker still knows that the transaction was not aborted. A copy
// has only the batches, so there the producer's next abort marker covers that transaction too.

// spanning returns the aborted transactions that may have had an earlier marker in a gap.
func spanning(replica *partition.Partition, gaps []gap) (list []partition.AbortedTxn) {
	for _, g := range gaps {
		found, _ := replica.Mirror().AbortedAcross(g.Offset) // The next poll repeats it.
		list = append(list, found...)
	}
	return list
}

// compareSpanning notes the transactions that only the copies have aborted, and reports whether
// there is one.
func (c *settingsCopy) compareSpanning(copies []copyState) (differs bool, _ error) {
	for _, each := range copies {
		for i := 0; each.state != nil && i < len(each.Spanning); i++ {
			own := each.Spanning[i]
			p, err := c.fetchFirst(each, own.FirstOffset, request.Fetch(1, true))
			if err != nil {
				return differs, err
			}
			if p != nil && showsCommitted(p, own) {
				differs = true
				c.found.problems.add(each.topic, each.key.Index, fmt.Sprintf("the source has lost "+
					"the commit marker of the records from offset %d on, so they count as aborted "+
					"here. Promote with --force, and produce them again", own.FirstOffset))
			}
		}
	}
	return differs, nil
}

// showsCommitted reports whether a response begins with the records of txn, and not as aborted.
func showsCommitted(p *kmsg.FetchResponseTopicPartition, txn partition.AbortedTxn) bool {
	header := firstHeader(p)
	if header == nil {
		return false
	}
	h := protocol.Batch(header).Header()
	return h.BaseOffset == txn.FirstOffset && h.NumRecords > 0 &&
		!slices.ContainsFunc(p.AbortedTransactions,
			func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
				return a.ProducerID == txn.ProducerID && a.FirstOffset <= txn.FirstOffset
			})
}
