package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"oncelog/tools"
)

func benchCommand() command {
	return command{
		name:    "bench",
		usage:   "[flags]",
		summary: "measure throughput, transactions per second and latency",
		details: `Creates a topic, runs these loads on it, and deletes it. Each has one client,
which waits for all in-sync replicas. The loads slow down other clients.

    produce        writes as fast as it can
    consume        reads those records with read_committed
    acknowledge    writes one record at a time
    transaction    commits one transaction of one record at a time
    end-to-end     the same, until a read_committed consumer has the record

Examples:
    oncelog bench
    oncelog bench --record-bytes 100 --duration 10s --json`,
		setup: setupBench,
	}
}

func setupBench(p *process, fs *flag.FlagSet) func([]string) int {
	t := target{changes: true}
	o := tools.BenchOptions{Notef: p.notef}
	t.define(fs)
	fs.StringVar(&o.Topic, "topic", "", "the new topic's `NAME`, if a random one is not allowed")
	fs.StringVar(&o.TransactionalID, "transactional-id", "", transactionalIDUsage)
	sizeVar(fs, &o.RecordBytes, "record-bytes", 1024, "the `SIZE` of a value (default 1024)")
	durationVar(fs, &o.Duration, "duration", 2*time.Second, "`DURATION` for each load (default 2s)")
	megabytes := fs.Int64("megabytes", 500, "end a load after `N` MB (default 500)")
	partitions := fs.Int("partitions", 6, "create `N` partitions (default 6)")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		switch {
		case len(args) > 0:
			return p.usageError("unexpected argument %q", args[0])
		case o.RecordBytes < 1 || o.RecordBytes > 999_000:
			return p.usageError("--record-bytes must be from 1 to 999000")
		case o.Duration <= 0 || o.Duration > 10*time.Minute:
			return p.usageError("--duration must be positive, and at most 10m")
		case *megabytes < 1 || *megabytes > 1e9 || *partitions < 1 || *partitions > 10_000:
			return p.usageError("--megabytes must be positive, and --partitions from 1 to 10000")
		}
		o.MaxBytes = *megabytes * 1e6
		o.Partitions = int32(*partitions)
		var loads []tools.BenchLoad
		o.Done = func(l tools.BenchLoad) {
			loads = append(loads, l)
			if *asJSON {
				p.notef("%s: done", l.Name)
			} else {
				p.printLoad(l, len(loads) == 1)
			}
		}
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			if err := admin.Bench(ctx, o); err != nil || !*asJSON {
				return err
			}
			return p.printJSON(map[string]any{
				"recordBytes": o.RecordBytes, "partitions": o.Partitions, "loads": loads,
			})
		})
	}
}

// printLoad has fixed widths, because each row is printed as soon as it is known.
func (p *process) printLoad(l tools.BenchLoad, first bool) {
	const row = "%-12s %12s %9s %9s %9s\n"
	if first {
		fmt.Fprintf(p.stdout, row, "LOAD", "PER_SECOND", "MB/S", "P50_MS", "P99_MS")
	}
	megabytes := fmt.Sprintf("%.1f", l.MBPerSec)
	p50 := "-"
	p99 := "-"
	if l.P50Millis > 0 {
		megabytes = "-"
		p50 = fmt.Sprintf("%.2f", l.P50Millis)
		p99 = fmt.Sprintf("%.2f", l.P99Millis)
	}
	fmt.Fprintf(p.stdout, row, l.Name, fmt.Sprintf("%.0f", l.PerSecond), megabytes, p50, p99)
}
