package main

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"

	"oncelog/topology"
)

func main() {
	slog.Error("stopped", "error", define().Run(context.Background()))
	os.Exit(1)
}

func define() *topology.Topology {
	t := topology.New("wordcount", topology.Options{})
	re := regexp.MustCompile(`[\pL\pN]{1,100}`)
	words := topology.Between[int](t, "words", 4)
	changes := topology.Between[int](t, "changes", 1)
	topology.Stage(t, "split", topology.Topic[string]("sentences"), topology.Whole,
		func(tx *topology.Tx[topology.None], b topology.Batch[string]) error {
			for _, r := range b.Records {
				for _, word := range re.FindAllString(r.Value, -1) {
					words.Send(tx, word, 1)
				}
			}
			return nil
		})
	topology.Stage(t, "counts", words, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
				changes.Send(tx, r.Key, tx.Get(r.Key))
			}
			return nil
		})
	topology.Stage(t, "top", changes, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, r.Value)
			}
			top := maps.Collect(tx.All(""))
			byRank := func(a, b string) int { return cmp.Or(top[b]-top[a], cmp.Compare(a, b)) }
			for _, word := range slices.SortedFunc(maps.Keys(top), byRank)[min(len(top), 10):] {
				tx.Delete(word)
			}
			return nil
		})
	return t
}
