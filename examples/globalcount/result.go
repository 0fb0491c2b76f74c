package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sort"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// counts holds the total of each word, and the number of chunks that each partition has counted.
type counts struct {
	words    map[string]int64
	progress map[int32]int64
	pending  map[int32]int64 // progress of transactions that may be read only in part
}

func newCounts() *counts {
	return &counts{map[string]int64{}, map[int32]int64{}, map[int32]int64{}}
}

// readCounts returns the current results. It uses those of an earlier version while they are ahead.
func (o options) readCounts(ctx context.Context) (*counts, error) {
	var best *counts
	for _, topic := range []string{o.totalsTopic(), o.legacyCountsTopic()} {
		c := newCounts()
		err := o.readTo(ctx, topic, c.add)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if best == nil || sum(c.words) > sum(best.words) {
			best = c
		}
	}
	if best == nil {
		return nil, fmt.Errorf("topic %s does not exist; run count first", o.totalsTopic())
	}
	return best, nil
}

func (c *counts) add(r *kgo.Record) {
	n, _ := strconv.ParseInt(string(r.Value), 10, 64)
	switch key := string(r.Key); {
	case key == progressKey || key == legacyProgressKey:
		c.pending[r.Partition] = n
	case key[0] == 0: // each transaction of a lane ends with such a key
		c.progress[r.Partition] = c.pending[r.Partition]
	default:
		c.words[keyOf(key)] = n
	}
}

// complete reports whether every partition has counted all chunks.
func (c *counts) complete(partitions int, chunks int64) bool {
	for p := range partitions {
		if c.progress[int32(p)] != chunks {
			return false
		}
	}
	return true
}

// awaitCounts consumes the results until they cover all chunks.
func (o options) awaitCounts(ctx context.Context, chunks int64) (*counts, error) {
	partitions, err := o.awaitPartitions(ctx, o.totalsTopic())
	if err != nil {
		return nil, err
	}
	cl, err := kgo.NewClient(append(o.common(), kgo.ConsumeTopics(o.totalsTopic()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	c := newCounts()
	for !c.complete(partitions, chunks) {
		fetches := cl.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		for _, e := range fetches.Errors() {
			fmt.Fprintf(os.Stderr, "results: %v; continuing\n", e.Err)
		}
		fetches.EachRecord(c.add)
	}
	return c, nil
}

// verify compares the results with a local count of the same files.
func (o options) verify(ctx context.Context) error {
	if len(o.paths) == 0 {
		return errors.New("verify needs the files or directories that were counted")
	}
	files, err := textFiles(o.paths)
	if err != nil {
		return err
	}
	plain := map[string]int64{}
	for _, name := range files {
		pieces, err := chunksOf(name)
		if err != nil {
			return err
		}
		for _, piece := range pieces {
			countWords(piece, plain)
		}
	}
	c, err := o.readCounts(ctx)
	if err != nil {
		return err
	}
	wrong := 0
	for word, want := range plain {
		if got := c.words[word]; got != want {
			wrong++
			if wrong <= 10 {
				fmt.Printf("%q: counted %d, is %d\n", word, got, want)
			}
		}
		delete(c.words, word)
	}
	for word, got := range c.words {
		wrong++
		if wrong <= 10 {
			fmt.Printf("%q: counted %d, is not there\n", word, got)
		}
	}
	if wrong > 0 {
		return fmt.Errorf("%d words are counted wrong", wrong)
	}
	fmt.Printf("%d files, %d different words, %d in all: each counted exactly once\n",
		len(files), len(plain), sum(plain))
	return nil
}

func sum(counts map[string]int64) (n int64) {
	for _, c := range counts {
		n += c
	}
	return n
}

func printTop(c *counts) {
	words := make([]string, 0, len(c.words))
	for w := range c.words {
		words = append(words, w)
	}
	sort.Slice(words, func(i, j int) bool {
		if c.words[words[i]] != c.words[words[j]] {
			return c.words[words[i]] > c.words[words[j]]
		}
		return words[i] < words[j]
	})
	for _, w := range words[:min(len(words), 10)] {
		fmt.Printf("%9d %s\n", c.words[w], w)
	}
	fmt.Printf("%9d words, %d different\n", sum(c.words), len(c.words))
}
