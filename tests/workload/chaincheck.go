package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A Loss is the period whose acknowledgements a cluster need not honor. The zero Loss is empty.
type Loss struct{ From, To time.Time }

// Check reads the topics after Drain. It returns nil once the copiers have caught up, if each
// transaction is whole or absent, each record has been copied once, and nothing that was
// acknowledged outside the loss is missing.
func (c *Chain) Check(ctx context.Context, loss Loss, opts ...kgo.Opt) error {
	topics := ChainTopics()
	counts := make([]map[[2]int]int, len(topics)) // by write and record
	for i, topic := range topics {
		partitions, err := c.Brokers.readTopic(ctx, topic, opts...)
		if err != nil {
			return fmt.Errorf("%s: %w", topic, err)
		}
		counts[i] = map[[2]int]int{}
		for _, records := range partitions {
			for _, r := range records {
				var id [2]int
				if _, err := fmt.Sscan(string(r.Value), &id[0], &id[1]); err != nil {
					return err
				}
				counts[i][id]++
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for index, w := range c.sent {
		at := w.acknowledged
		first := [2]int{index, 0}
		promised := !at.IsZero() && (at.Before(loss.From) || at.After(loss.To))
		if n := counts[3][first]; w.records == 0 && (n > 1 || n == 0 && promised) {
			return fmt.Errorf("record %d, acknowledged at %v, is stored %d times", index, at, n)
		}
		for i := range w.records {
			id := [2]int{index, i}
			switch n := counts[0][id]; {
			case n != counts[0][first]:
				return fmt.Errorf("transaction %d is torn at its record %d", index, i)
			case n > 1, n == 1 && !w.commits, n == 0 && w.commits && promised:
				return fmt.Errorf("transaction %d (commits: %t, acknowledged at %v) is visible "+
					"%d times", index, w.commits, at, n)
			case counts[1][id] != n || counts[2][id] != n:
				return fmt.Errorf("the three topics have record %v %d, %d and %d times",
					id, n, counts[1][id], counts[2][id])
			}
		}
	}
	return c.reused
}
