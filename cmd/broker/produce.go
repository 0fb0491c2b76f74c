package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/tools"
)

func produceCommand() command {
	return command{
		name:    "produce",
		usage:   "[TOPIC] [flags]",
		summary: "write lines as records, or as one transaction",
		details: `Each line of standard input is the value of a record. With --json, or without a
TOPIC, each line is a whole record, as consume --json prints it:

    {"topic": "orders", "key": "ada", "value": {"id": 1}, "headers": {"a": "b"}}

Empty lines are skipped. The first bad line ends the command. With --transaction
nothing is committed then; otherwise the lines before it stay written. The
command ends once all in-sync replicas have the records. It creates no topic.

Examples:
    echo '{"id":1}' | oncelog produce orders --key 7
    oncelog produce --transaction < transfers.jsonl
    oncelog produce images --whole --key logo < logo.png
    oncelog consume orders --json | oncelog produce orders-copy --json`,
		setup: setupProduce,
	}
}

const transactionalIDUsage = "use this `ID` if a random one is not allowed; " +
	"that fences its other producers"

func defineProduce(fs *flag.FlagSet, o *tools.ProduceOptions) {
	fs.Func("key", "give all records this `KEY`", func(key string) error {
		o.Key = append([]byte{}, key...)
		return nil
	})
	fs.Func("key-separator", "each line is a key, this `TEXT` and a value; \\t is a tab",
		func(text string) error {
			o.KeySeparator = strings.ReplaceAll(text, `\t`, "\t")
			if text == "" {
				return errors.New("expected at least one character")
			}
			return nil
		})
	fs.Func("header", "give all records `NAME=VALUE`; repeatable", func(s string) error {
		name, value, ok := strings.Cut(s, "=")
		o.Headers = append(o.Headers, protocol.Header{Key: name, Value: []byte(value)})
		if !ok {
			return errors.New("expected NAME=VALUE")
		}
		return nil
	})
	fs.Func("partition", "write to partition `N`; any ignores the partitions that lines name",
		func(s string) error {
			n, err := strconv.ParseUint(s, 10, 31)
			o.Partition = int32(n)
			o.AnyPartition = s == "any"
			if o.AnyPartition {
				o.Partition = -1
			} else if err != nil {
				return errors.New("expected a number from 0, or any")
			}
			return nil
		})
	alias(fs, "k", "key")
	alias(fs, "H", "header")
	alias(fs, "p", "partition")
	fs.BoolVar(&o.Records, "json", false, "read records as JSON, and print the result as JSON")
	fs.BoolVar(&o.Raw, "raw", false, "send each line unchanged, even if it is empty or binary")
	fs.BoolVar(&o.Whole, "whole", false, "send the whole input as one record, unchanged")
	fs.StringVar(&o.Compression, "compression", "", "the `CODEC`: gzip, snappy, lz4 or zstd")
	fs.BoolVar(&o.Transaction, "transaction", false, "commit all records, or none")
	fs.StringVar(&o.TransactionalID, "transactional-id", "", transactionalIDUsage)
	durationVar(fs, &o.Timeout, "timeout", time.Minute,
		"abort the transaction this `DURATION` after its first record (default 1m)")
}

func setupProduce(p *process, fs *flag.FlagSet) func([]string) int {
	t := target{changes: true}
	o := tools.ProduceOptions{Partition: -1}
	t.define(fs)
	defineProduce(fs, &o)
	return func(args []string) int {
		if len(args) > 1 || len(args) == 1 && args[0] == "" {
			return p.usageError("expected one topic; the records come from standard input")
		}
		if err := exclusive(fs,
			"json raw whole", "json key-separator", "key key-separator"); err != nil {
			return p.usageError("%v", err)
		}
		if len(args) == 0 && (o.Raw || o.Whole || o.KeySeparator != "") {
			return p.usageError("expected a topic")
		}
		if !o.Transaction && (given(fs, "timeout") || given(fs, "transactional-id")) {
			return p.usageError("--timeout and --transactional-id need --transaction")
		}
		if o.Timeout < time.Second || o.Timeout > 24*time.Hour {
			return p.usageError("--timeout must be from 1s to 24h")
		}
		o.Topic = strings.Join(args, "")
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			return p.produce(ctx, admin, o)
		})
	}
}

func (p *process) produce(ctx context.Context, admin tools.Admin, o tools.ProduceOptions) error {
	bar := newProgress(p.stderr, "Writing")
	input := &watchedInput{Reader: p.stdin, signals: make(chan os.Signal, 1)}
	signal.Notify(input.signals, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(input.signals)
	o.Notef = func(format string, args ...any) {
		bar.clear()
		p.notef(format, args...)
	}
	if f, ok := p.stdin.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		o.Ready = func() { p.notef("Type one record on each line, and then Ctrl-D.") }
	} else if ok {
		o.Progress = inputProgress(f, bar)
	}
	result, err := admin.Produce(ctx, input, o)
	bar.clear()
	if err != nil {
		return err
	}
	if o.Records {
		return p.printJSON(result)
	}
	verb := "Wrote"
	place := prose.Abridge(slices.Sorted(maps.Keys(result.Topics)))
	if o.Transaction {
		verb = "Committed"
	}
	if result.Records == 1 {
		place += fmt.Sprintf(", partition %d, offset %d", result.LastPartition, result.LastOffset)
	}
	text := fmt.Sprintf("%s %s to %s.", verb, prose.Count(result.Records, "record"), place)
	if result.Records == 0 {
		text = "The input has no records."
	}
	if result.EmptyLines > 0 {
		text += fmt.Sprintf(" Skipped %s.", prose.Count(result.EmptyLines, "empty line"))
	}
	printLine(p.stdout, "%s", text)
	return nil
}

// inputProgress shows how much of a file has been read. It returns nil for a pipe.
func inputProgress(f *os.File, bar *progress) func() {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return func() {
		at, _ := f.Seek(0, io.SeekCurrent)
		bar.show(at, info.Size())
	}
}

// A watchedInput fails instead of ending if a signal has arrived. Ctrl-C also kills the writer of
// a pipe, and that end of the input must not commit a transaction before the context is canceled.
type watchedInput struct {
	io.Reader
	signals chan os.Signal
}

func (w *watchedInput) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if err == io.EOF {
		awaitPendingSignals()
		signal.Stop(w.signals)
		if len(w.signals) > 0 { // Stop waits for signals in delivery
			return 0, context.Canceled
		}
	}
	return n, err
}
