package kclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/survey"
)

// TransactionTimeout bounds how long a killed command holds up read_committed consumers.
const TransactionTimeout = 20 * time.Second

// Transactor is a transactional producer. After an error it must only be closed.
type Transactor struct {
	*RecordClient
	Open bool // a transaction has begun
}

// OpenBatchTransactor fences the earlier producers of id, and returns once their transaction has
// ended.
func (c *Client) OpenBatchTransactor(ctx context.Context, id string) (*Transactor, error) {
	opts := ProducerOptions(kgo.ManualPartitioner(), kgo.NoCompression())
	return c.OpenTransactor(ctx, id, opts...)
}

// OpenTransactor is like OpenBatchTransactor, with the options of the caller.
func (c *Client) OpenTransactor(
	ctx context.Context, id string, opts ...kgo.Opt,
) (*Transactor, error) {
	k, err := c.OpenRecords(append(opts,
		kgo.TransactionalID(id), kgo.TransactionTimeout(TransactionTimeout))...)
	if err != nil {
		return nil, err
	}
	err = k.Within(ctx, c.RetryTimeout, func(ctx context.Context) error {
		_, _, err := k.ProducerID(ctx)
		return err
	})
	if err != nil {
		k.Shutdown()
		return nil, err
	}
	return &Transactor{RecordClient: k}, nil
}

// Send writes one batch within the transaction, which it begins if necessary.
func (t *Transactor) Send(
	ctx context.Context, p survey.TopicPartition, records ...kgo.Record,
) (err error) {
	if !t.Open {
		t.Open = true
		err = t.Within(ctx, t.Settings.RetryTimeout, t.Begin)
	}
	for i := range records {
		records[i].Partition = p.Partition
	}
	if err == nil {
		_, err = t.ProduceBatches(ctx, p.Topic, records)
	}
	if err != nil {
		return fmt.Errorf("writing to %s: %w", p, err)
	}
	return nil
}

// Commit commits the open transaction.
func (t *Transactor) Commit(ctx context.Context) error {
	t.Open = false
	return t.Within(ctx, t.Settings.RetryTimeout, func(ctx context.Context) error {
		return t.End(ctx, kgo.TryCommit)
	})
}

// Shutdown aborts the open transaction, if there is one. If that fails, the transaction times out.
func (t *Transactor) Shutdown() {
	if t.Open {
		_ = t.Within(t.Lifetime, t.Settings.RetryTimeout, func(ctx context.Context) error {
			return t.EndTransaction(ctx, kgo.TryAbort)
		})
	}
	t.RecordClient.Shutdown()
}

// RandomName returns a name for a command's own use. It begins with the user's name, because a user
// who may write is allowed the transactional ids with that prefix.
func (c *Client) RandomName(command string) string {
	name := "oncelog-" + command + "-" + strings.ToLower(rand.Text()[:10])
	if c.login.SASL != nil && c.login.SASL.User() != "" {
		return c.login.SASL.User() + "-" + name
	}
	return name
}

// FenceAndBegin fences the earlier producers of the client's transactional id.
func (k *RecordClient) FenceAndBegin(ctx context.Context) error {
	err := k.Within(ctx, k.Settings.RetryTimeout, k.Begin)
	id := k.OptValues(kgo.TransactionalID)[0]
	switch {
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("you may not use the transactional id %q; "+
			"choose another with --transactional-id", id)
	case errors.Is(err, kerr.InvalidTransactionTimeout):
		return errors.New("--timeout exceeds the broker's transaction.max.timeout.ms")
	}
	return err
}
