package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/protocol"
)

func main() {
	run := consume
	if os.Args[1] == "produce" {
		run = produce
	}
	value, err := os.ReadFile("value")
	if err == nil {
		err = run(kgo.SeedBrokers(os.Args[2]), value, os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func produce(seed kgo.Opt, value []byte, args []string) error {
	codec := map[string]kgo.CompressionCodec{
		"gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[args[1]]
	for _, key := range args[2:] {
		level, err := strconv.Atoi(key)
		if err != nil {
			return err
		}
		client, err := kgo.NewClient(seed, kgo.ProducerBatchCompression(codec.WithLevel(level)))
		if err != nil {
			return err
		}
		defer client.Close()
		for _, v := range [][]byte{value[:100], value} {
			r := &kgo.Record{Topic: args[0], Key: []byte(key), Value: v}
			if err := client.ProduceSync(context.Background(), r).FirstErr(); err != nil {
				return fmt.Errorf("level %d: %w", level, err)
			}
		}
	}
	return nil
}

// consume also checks that a topic's last batch is stored in the codec that ends the topic's name.
// Earlier ones need not be: clients send a batch uncompressed if compression does not shrink it.
func consume(seed kgo.Opt, value []byte, topics []string) error {
	client, err := kgo.NewClient(seed, kgo.ConsumeTopics(topics...))
	if err != nil {
		return err
	}
	defer client.Close()
	for left := len(topics); left > 0; {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, r := range p.Records {
				n := len(r.Value)
				codec := protocol.Codec(r.Attrs.CompressionType())
				last := r.Offset == p.HighWatermark-1
				if !bytes.HasPrefix(value, r.Value) ||
					last && !strings.HasSuffix(r.Topic, codec.String()) {
					n = -1
				}
				fmt.Println(r.Topic, string(r.Key), n)
				if last {
					left--
				}
			}
		})
	}
	return nil
}
