package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: transfer HOST:PORT")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bootstrap string) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap),
		kgo.TransactionalID("transfer-go"), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer producer.Close()

	for _, amount := range []int{10, 5000, 20} {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		value := []byte(strconv.Itoa(amount))
		debit := &kgo.Record{Topic: "debits", Key: []byte("alice"), Value: value}
		credit := &kgo.Record{Topic: "credits", Key: []byte("bob"), Value: value}
		if err := producer.ProduceSync(ctx, debit, credit).FirstErr(); err != nil {
			return err
		}
		end := kgo.TryCommit // both records become visible
		if amount > 100 {
			end = kgo.TryAbort // neither does
		}
		if err := producer.EndTransaction(ctx, end); err != nil {
			return err
		}
	}
	return nil
}
