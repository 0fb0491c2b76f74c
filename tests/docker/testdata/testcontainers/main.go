// Command testcontainers starts an image with the Kafka module of Testcontainers for Go, commits a
// transaction and reads it in a consumer group.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: testcontainers IMAGE")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(image string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	container, err := kafka.Run(ctx, image)
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("t"), kgo.TransactionalID("writer"), kgo.ConsumeTopics("t"),
		kgo.ConsumerGroup("readers"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer client.Close()
	err = errors.Join(client.BeginTransaction(),
		client.ProduceSync(ctx, kgo.StringRecord("hello")).FirstErr(),
		client.EndTransaction(ctx, kgo.TryCommit))
	if err != nil {
		return err
	}
	fetches := client.PollRecords(ctx, 1)
	for record := range fetches.RecordsAll() {
		fmt.Printf("read %s\n", record.Value)
	}
	return fetches.Err()
}
