package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceLoad writes records as fast as the client can.
type produceLoad struct {
	size          int // bytes per record value
	bytes         int // total at full scale
	partitions    int
	connections   int
	acks          kgo.Acks
	noIdempotence bool
	codec         kgo.CompressionCodec
	linger        time.Duration
}

func (l produceLoad) options(b *testbed, topic string) []kgo.Opt {
	opts := append(b.clientOptions(), kgo.DefaultProduceTopic(topic), kgo.RequiredAcks(l.acks),
		kgo.ProducerLinger(l.linger),
		kgo.ProducerBatchCompression(l.codec), kgo.MaxBufferedRecords(min(10000, 64<<20/l.size)),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchMaxBytes(1_000_000+int32(l.size)),
	)
	if l.noIdempotence {
		opts = append(opts, kgo.DisableIdempotentWrite())
	}
	return opts
}

// values returns deterministic record values that compress to about half their size.
func values(size int) [][]byte {
	random := rand.New(rand.NewPCG(1, 2))
	list := make([][]byte, 64)
	for i := range list {
		list[i] = make([]byte, size)
		for j := range list[i] {
			list[i][j] = "etaoinshrdlucmfw"[random.IntN(16)]
		}
	}
	return list
}

func (l produceLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, l.partitions, "max.message.bytes", "4000000")
	if err != nil {
		return result{}, err
	}
	total := b.scaled(l.bytes) / l.size
	clients := max(l.connections, 1)
	all := make([]*kgo.Client, clients)
	for i := range all {
		cl, err := kgo.NewClient(l.options(b, topic)...)
		if err != nil {
			return result{}, err
		}
		defer cl.Close()
		all[i] = cl
		if err := cl.ProduceSync(ctx, &kgo.Record{Value: []byte("first")}).FirstErr(); err != nil {
			return result{}, err
		}
	}
	list := values(l.size)
	if err := b.begin(); err != nil {
		return result{}, err
	}
	var group sync.WaitGroup
	errs := make([]error, clients)
	for i, cl := range all {
		group.Go(func() {
			promise := func(_ *kgo.Record, err error) { errs[i] = cmp.Or(errs[i], err) }
			for k := 0; k < total/clients && ctx.Err() == nil; k++ {
				cl.Produce(ctx, &kgo.Record{Value: list[k%len(list)]}, promise)
			}
			errs[i] = errors.Join(cl.Flush(ctx), errs[i])
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	r := result{work: float64(total/clients*clients*l.size) / 1e9, unit: "GB"}
	return r, b.deleteTopic(ctx, topic)
}

// produceLoads returns a base load and variants that each change one parameter.
func produceLoads() (loads []load) {
	base := produceLoad{
		size: 1 << 10, bytes: 1 << 30, partitions: 12, acks: kgo.AllISRAcks(),
		codec: kgo.NoCompression(), linger: 5 * time.Millisecond,
	}
	add := func(name string, goals []goal, change func(*produceLoad)) {
		l := base
		if change != nil {
			change(&l)
		}
		about := fmt.Sprintf("%d B records, %d partitions, %d connections, linger %v",
			l.size, l.partitions, max(l.connections, 1), l.linger)
		var bound *limit
		if l.codec == base.codec { // with compression the broker writes fewer bytes than the limit
			bound = bulkLimit("receive", l.bytes)
		}
		loads = append(loads, load{
			name:  "produce/" + name,
			about: about, run: l.run,
			limit: bound, goals: goals,
		})
	}
	add("1KiB", []goal{
		{figure: cpuCost, max: .4}, {figure: cpuCost, max: 1.3, versus: "limit"},
		{figure: rate, min: 1.2},
	}, nil)
	add("100B", []goal{{figure: cpuCost, max: .4}}, func(l *produceLoad) {
		l.size = 100
		l.bytes = 200 << 20
	})
	add("10KiB", nil, func(l *produceLoad) { l.size = 10 << 10 })
	add("1MiB", nil, func(l *produceLoad) { l.size = 1 << 20 })
	add("acks0", nil, func(l *produceLoad) {
		l.acks = kgo.NoAck()
		l.noIdempotence = true
	})
	add("acks1", nil, func(l *produceLoad) {
		l.acks = kgo.LeaderAck()
		l.noIdempotence = true
	})
	add("lz4", nil, func(l *produceLoad) {
		l.codec = kgo.Lz4Compression()
		l.bytes = 500 << 20
	})
	add("zstd", nil, func(l *produceLoad) {
		l.codec = kgo.ZstdCompression()
		l.bytes = 500 << 20
	})
	add("1partition", nil, func(l *produceLoad) { l.partitions = 1 })
	add("100partitions", nil, func(l *produceLoad) { l.partitions = 100 })
	add("10connections", nil, func(l *produceLoad) { l.connections = 10 })
	add("200connections", nil, func(l *produceLoad) {
		l.connections = 200
		l.bytes = 400 << 20
	})
	add("linger0", nil, func(l *produceLoad) {
		l.linger = 0
		l.bytes = 400 << 20
	})
	return loads
}
