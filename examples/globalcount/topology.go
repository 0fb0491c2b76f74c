package main

import (
	"context"

	"oncelog/topology"
)

// progressKey counts chunks in every partition, to show when a count is complete. It cannot be a
// word.
const progressKey = "#chunks"

func define(name string, partitions int, options topology.Options) *topology.Topology {
	t := topology.New(name, options)
	partials := topology.Between[int64](t, "partials", partitions)
	topology.Stage(t, "split", topology.Topic[[]byte](name+"-chunks"),
		func(_ context.Context, b topology.Batch[[]byte]) (map[string]int64, error) {
			counts := map[string]int64{progressKey: int64(len(b.Records))}
			for _, r := range b.Records {
				countWords(r.Value, counts)
			}
			return counts, nil
		},
		func(tx *topology.Tx[topology.None], counts map[string]int64) error {
			for word, n := range counts {
				if word != progressKey {
					partials.Send(tx, word, n)
				}
			}
			partials.Broadcast(tx, progressKey, counts[progressKey]) // after the words
			return nil
		})
	topology.Stage(t, "totals", partials, topology.Whole,
		func(tx *topology.Tx[int64], b topology.Batch[int64]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
			}
			return nil
		})
	return t
}
