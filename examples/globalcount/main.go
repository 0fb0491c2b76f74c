package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"oncelog/topology"
)

const usage = `globalcount counts words exactly once through a Kafka-compatible broker.

    globalcount [flags] count PATH...    count the words in files and directories; resumable
    globalcount [flags] work             add workers to a running count; needs a unique -name
    globalcount [flags] verify PATH...   compare the broker's counts with a local count
    globalcount [flags] top              show the most frequent words
    globalcount [flags] reset            delete the topics to start over

`

// options holds the command-line arguments.
type options struct {
	brokers    string
	prefix     string // prefix of topics, groups and transactional ids
	name       string // unique among concurrent processes
	workers    int    // per lane
	partitions int
	onDisk     bool
	paths      []string
}

func main() {
	var o options
	flag.StringVar(&o.brokers, "brokers", "127.0.0.1:9092", "`host:port` of the broker, or several")
	flag.StringVar(&o.prefix, "prefix", "globalcount",
		"prefix of topics, groups and transactional ids")
	flag.StringVar(&o.name, "name", "one", "unique name of this process, stable across restarts")
	flag.IntVar(&o.workers, "workers", 3, "batches that each partition processes at once")
	flag.IntVar(&o.partitions, "partitions", 6, "partitions of each topic, if they are created")
	flag.BoolVar(&o.onDisk, "on-disk", false, "keep the tables in files below $TOPOLOGY_DIR")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}
	o.paths = flag.Args()[1:]
	if err := o.run(ctx, flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "globalcount:", err)
		os.Exit(1)
	}
}

func (o options) run(ctx context.Context, command string) error {
	switch command {
	case "count":
		return o.count(ctx)
	case "work":
		if err := o.awaitTopics(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		return o.work(ctx)
	case "verify":
		return o.verify(ctx)
	case "top":
		counts, err := o.readCounts(ctx)
		if err != nil {
			return err
		}
		printTop(counts)
		return nil
	case "reset":
		return o.deleteTopics(ctx)
	}
	return fmt.Errorf("unknown command %q", command)
}

// count loads the files and runs the workers until everything that was loaded is counted.
func (o options) count(ctx context.Context) error {
	began := time.Now()
	if len(o.paths) == 0 {
		return errors.New("count needs files or directories")
	}
	if err := o.createTopics(ctx); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	worked := make(chan error, 1)
	go func() {
		err := o.work(ctx)
		if err != nil {
			stop()
		}
		worked <- err
	}()
	err := o.loadAndAwait(ctx, began)
	stop()
	return cmp.Or(<-worked, err)
}

func (o options) loadAndAwait(ctx context.Context, began time.Time) error {
	chunks, err := o.load(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("loaded %d pieces in %v\n", chunks, time.Since(began).Round(time.Millisecond))
	counts, err := o.awaitCounts(ctx, chunks)
	if err != nil {
		return err
	}
	printTop(counts)
	fmt.Printf("counted exactly once in %v\n", time.Since(began).Round(time.Millisecond))
	return nil
}

// work runs the topology until ctx ends. Without workers it leaves that to other processes.
func (o options) work(ctx context.Context) error {
	if o.workers <= 0 {
		return nil
	}
	partitions, err := o.awaitPartitions(ctx, o.partialsTopic())
	if err != nil {
		return nil // ctx has ended
	}
	warnings := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})
	return define(o.prefix, partitions, topology.Options{
		Brokers:  strings.Split(o.brokers, ","),
		Instance: o.name,
		OnDisk:   o.onDisk,
		Depth:    min(o.workers, 1000),
		Logger:   slog.New(warnings),
	}).Run(ctx)
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
