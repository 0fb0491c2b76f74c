package main

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/tools"
)

func consumeCommand() command {
	return command{
		name:    "consume",
		usage:   "TOPIC... [flags]",
		summary: "print committed records",
		details: `Prints one value on each line, in the order of each partition, and ends at the
end of the log. It never creates a topic.

WHERE is earliest, latest, an offset or a time.
` + timeDetails + `

A CONDITION compares a field with = != < <= > >=, or with a regular expression
by ~ and !~. A field is a path in the JSON of the value, such as items.0.price,
or @key, @value or @header.NAME. A record without the field does not match.

FORMAT is auto, text, json, hex, number, protobuf, registry, or a schema such as
order.avsc or shop.proto#Order. With auto, binary data is decoded by its schema
id, or as Protobuf with field numbers.

Examples:
    oncelog consume orders --last 10
    oncelog consume orders --from -10m --follow --where 'status=paid' --json
    oncelog consume orders --aborted --verbose
    oncelog consume orders --group billing -n 100
    oncelog consume images --whole --last 1 > logo.png`,
		setup: setupConsume,
	}
}

func (p *process) defineConsume(fs *flag.FlagSet, o *tools.ConsumeOptions, out *recordPrinter) {
	fs.Func("from", "begin at `WHERE` (default earliest)", func(s string) (err error) {
		o.From, err = p.parsePosition("from", s)
		return err
	})
	fs.Func("until", "end before `WHERE`", func(s string) error {
		until, err := p.parsePosition("until", s)
		o.Until = &until
		return err
	})
	partitionFlag(fs, &o.Partition, "read only partition `N`")
	fs.BoolVar(&o.Follow, "follow", false, "wait for new records")
	fs.Func("group", "join the group `NAME`: continue at its offsets, and commit new ones",
		func(name string) error {
			o.Group = name
			if name == "" {
				return errors.New("expected a name") // an unset variable must not read everything
			}
			return nil
		})
	fs.BoolVar(&o.Uncommitted, "uncommitted", false, "also print aborted and open transactions")
	fs.BoolVar(&o.Aborted, "aborted", false, "print only the records of aborted transactions")
	fs.Func("where", "print only records that meet `CONDITION`; repeatable", func(s string) error {
		c, err := recordline.ParseCondition(s)
		out.where = append(out.where, c)
		return err
	})
	fs.BoolVar(&out.table, "table", false,
		"print only the latest value of each key; the default for the table of a topology")
	fs.BoolVar(&out.json, "json", false, "print whole records as JSON, which produce takes back")
	fs.BoolVar(&out.keys, "keys", false, "print the key and a tab before each value")
	fs.BoolVar(&out.verbose, "verbose", false, "print place, time, transaction, key and headers")
	fs.BoolVar(&out.raw, "raw", false, "decode nothing, and hide no bookkeeping of a topology")
	fs.BoolVar(&out.whole, "whole", false, "write only the bytes of one value, without a newline")
	for short, long := range map[string]string{
		"f": "follow", "p": "partition", "g": "group", "v": "verbose",
	} {
		alias(fs, short, long)
	}
}

func setupConsume(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var formats formatFlags
	o := tools.ConsumeOptions{Notef: p.notef}
	out := newRecordPrinter(p)
	t.define(fs)
	formats.define(fs)
	p.defineConsume(fs, &o, out)
	last := countFlag(fs, 31, "last", "begin with the `N` newest records")
	count := countFlag(fs, 31, "count", "end after `N` records")
	alias(fs, "n", "count")
	return func(args []string) int {
		if len(args) == 0 {
			return p.usageError("expected a topic")
		}
		if err := exclusive(fs, "from last", "until follow", "group partition",
			"group uncommitted aborted table", "json keys verbose whole", "raw key-format",
			"raw value-format", "whole key-format", "whole value-format"); err != nil {
			return p.usageError("%v", err)
		}
		if out.whole && max(*count, *last) > 1 {
			return p.usageError("--whole writes one value; for several, use --json")
		}
		o.Last = *last
		out.limit = *count
		if out.whole {
			out.raw = true
			out.limit = 1
		}
		out.commits = o.Group != ""
		o.Topics = slices.Compact(slices.Sorted(slices.Values(args)))
		wholeLog := !slices.ContainsFunc(
			[]string{"from", "until", "last", "group", "uncommitted", "aborted"},
			func(name string) bool { return given(fs, name) })
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) (err error) {
			out.decoder, err = formats.open(p, &t)
			if err != nil {
				return err
			}
			defer out.decoder.close()
			return consume(ctx, admin, o, out, wholeLog)
		})
	}
}

func consume(
	ctx context.Context, admin tools.Admin, o tools.ConsumeOptions, out *recordPrinter,
	wholeLog bool,
) (err error) {
	for _, topic := range o.Topics {
		if out.raw {
			break
		}
		out.tables[topic], err = admin.IsTable(ctx, topic)
		if err != nil {
			return err
		}
		if out.tables[topic] && len(o.Topics) == 1 {
			out.keys = true
			out.table = out.table || wholeLog
		}
	}
	o.Emit = func(records []recordline.Record) (int, error) { return out.print(ctx, records) }
	if out.table {
		out.keys = true
		o.CaughtUp = func() error { return out.printTable(ctx) }
	}
	// A closed pipe must not kill the process, which may have to leave a group.
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, syscall.SIGPIPE)
	defer signal.Stop(pipe)
	err = admin.Consume(ctx, o)
	// A script must be able to tell a missing value from an empty value.
	missing := out.whole && out.printed == 0
	if errors.Is(err, syscall.EPIPE) || o.Follow && errors.Is(err, context.Canceled) && !missing {
		return nil
	}
	if err == nil && out.undecided > 0 {
		o.Notef("--where has skipped %s that could not be decoded.",
			prose.Count(out.undecided, "record"))
	}
	for _, c := range out.where {
		if err == nil && out.read > out.undecided && !c.Seen {
			o.Notef("No record has the field %q.", c.Field)
		}
	}
	if err == nil && missing {
		return errors.New("no record was found, so there is no value to write")
	}
	return err
}
