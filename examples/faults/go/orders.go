package orders

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Place writes an order and its payment in one transaction, and tries again if that is aborted.
// charge runs inside the transaction, and may be slow.
func Place(ctx context.Context, broker, order string, charge func()) (err error) {
	for range 3 {
		err = attempt(ctx, broker, order, charge)
		if !errors.Is(err, errAborted) {
			break
		}
	}
	return err
}

var errAborted = errors.New("the transaction was aborted")

func attempt(ctx context.Context, broker, order string, charge func()) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.TransactionalID("orders"),
		kgo.MetadataMinAge(50*time.Millisecond)) // by default, a cut connection costs 5 seconds
	if err != nil {
		return err
	}
	defer client.Close()
	write := func(topic string) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(order)}).FirstErr()
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	err = write("orders")
	if err == nil {
		charge()
		err = write("payments")
	}
	if err != nil {
		return errors.Join(errAborted, err) // by the next client with this id, or by the timeout
	}
	// After an error here the transaction may have committed, so another attempt could repeat it.
	return client.EndTransaction(ctx, kgo.TryCommit)
}
