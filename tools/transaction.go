package tools

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// transactionTimeout bounds how long a killed command holds up read_committed consumers.
const transactionTimeout = 20 * time.Second

// transactor is a transactional producer. After an error it must only be closed.
type transactor struct {
	*recordClient
	open bool // a transaction has begun
}

// transactor fences the earlier producers of id, and returns once their transaction has ended.
func (c *client) transactor(ctx context.Context, id string) (*transactor, error) {
	opts := producerOptions(kgo.ManualPartitioner(), kgo.NoCompression())
	return c.openTransactor(ctx, id, opts...)
}

func (c *client) openTransactor(
	ctx context.Context, id string, opts ...kgo.Opt,
) (*transactor, error) {
	k, err := c.openRecords(append(opts,
		kgo.TransactionalID(id), kgo.TransactionTimeout(transactionTimeout))...)
	if err != nil {
		return nil, err
	}
	err = k.within(ctx, c.retryTimeout, func(ctx context.Context) error {
		_, _, err := k.ProducerID(ctx)
		return err
	})
	if err != nil {
		k.close()
		return nil, err
	}
	return &transactor{recordClient: k}, nil
}

// send writes one batch within the transaction, which it begins if necessary.
func (t *transactor) send(ctx context.Context, p partition, records ...kgo.Record) (err error) {
	if !t.open {
		t.open = true
		err = t.within(ctx, t.settings.retryTimeout, t.begin)
	}
	for i := range records {
		records[i].Partition = p.Partition
	}
	if err == nil {
		_, err = t.produce(ctx, p.Topic, records)
	}
	if err != nil {
		return fmt.Errorf("writing to %s: %w", p, err)
	}
	return nil
}

func (t *transactor) commit(ctx context.Context) error {
	t.open = false
	return t.within(ctx, t.settings.retryTimeout, func(ctx context.Context) error {
		return t.endTransaction(ctx, kgo.TryCommit)
	})
}

// close aborts the open transaction, if there is one. If that fails, the transaction times out.
func (t *transactor) close() {
	if t.open {
		_ = t.within(t.ctx, t.settings.retryTimeout, func(ctx context.Context) error {
			return t.EndTransaction(ctx, kgo.TryAbort)
		})
	}
	t.recordClient.close()
}
