package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"time"

	"oncelog/internal/prose"
	"oncelog/survey"
	"oncelog/tools"
)

func transactionsCommand() command {
	return command{
		name:    "transactions",
		usage:   "[flags]",
		summary: "show open and hanging transactions, and what they hold back",
		details: `A read_committed consumer stops at the first record of an open transaction. A
hanging transaction is unknown to its coordinator, so no timeout ends it. One
with the timeout "none" is part of a two-phase commit, and waits for its owner.
Pass --bootstrap-server, or on a node its settings. The exit code is 1 if a
transaction hangs or a node did not answer.

Examples:
    oncelog transactions --bootstrap-server localhost:9092
    oncelog transactions abort billing-1`,
		setup: setupTransactions,
	}
}

func setupTransactions(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if len(args) == 2 && args[0] == "describe" {
			return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
				return p.describeTransaction(ctx, c, args[1], *asJSON)
			})
		}
		if len(args) > 1 || len(args) == 1 && args[0] != "list" {
			return p.usageError("expected list, describe ID or abort")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			all, err := survey.ListTransactions(ctx, admin.Cluster(), nil)
			if err == nil {
				err = p.show(*asJSON, all, func(w io.Writer) { p.printTransactions(w, all) })
			}
			if err == nil && all.Hanging()+len(all.Silent) > 0 {
				err = errUnhealthy
			}
			return err
		}))
	}
}

func (p *process) printTransactions(w io.Writer, all survey.Transactions) {
	printLine(w, "%s, %d hanging, %s.", prose.Count(len(all.Open), "open transaction"),
		all.Hanging(), prose.Count(len(all.Blocked), "blocked partition"))
	printSilences(w, all.Silent)
	p.printTransactionTables(w, all)
}

func (p *process) describeTransaction(
	ctx context.Context, c survey.Cluster, id string, asJSON bool,
) error {
	d, err := survey.InspectTransaction(ctx, c, id, nil)
	if err != nil {
		return err
	}
	return p.show(asJSON, d, func(w io.Writer) {
		printLine(w, "The latest transaction of %s is %s. Node %d coordinates it.",
			d.ID, d.Phase(), d.Coordinator)
		p.printTransactionTables(w,
			survey.Transactions{Open: []survey.Transaction{d.Transaction}, Blocked: d.Blocked})
	})
}

func (p *process) printTransactionTables(w io.Writer, all survey.Transactions) {
	if len(all.Open) > 0 {
		fmt.Fprintln(w)
		printRow(w, "ID", "STATE", "AGE", "TIMEOUT", "PRODUCER", "EPOCH", "OWNER", "PARTITIONS")
	}
	for _, t := range all.Open {
		owner := ""
		if o := t.Owner; o != nil {
			owner = o.ClientID + " at " + o.Host
			if !o.Connected {
				owner += ", disconnected"
			}
		}
		age := (time.Duration(t.AgeMillis) * time.Millisecond).Round(100 * time.Millisecond)
		timeout := "none"
		if t.HasTimeout() {
			timeout = (time.Duration(t.TimeoutMillis) * time.Millisecond).String()
		}
		printRow(w, t.ID, t.Phase(), age, timeout, t.ProducerID, t.ProducerEpoch, owner,
			partitionsCell(t.Partitions))
	}
	if len(all.Blocked) > 0 {
		fmt.Fprintln(w)
		printRow(w, "TOPIC", "PARTITION", "LAST_STABLE", "END", "WAITING", "HELD_BY")
	}
	for _, b := range all.Blocked {
		printRow(w, b.Topic, b.Partition, b.LastStable, b.End,
			countCell(b.Waiting.Records, b.Waiting.Estimated), holderCell(b))
	}
	for _, b := range all.Blocked {
		for _, h := range b.Holders {
			if h.Verdict == survey.Hanging {
				fmt.Fprintln(w)
				printLine(w, "Producer %d hangs in %s: %s. Abort it with",
					h.ProducerID, b.TopicPartition, h.Reason)
				printLine(w, "    oncelog transactions abort --topic=%s --partition=%d --offset=%d",
					b.Topic, b.Partition, h.FirstOffset)
			}
		}
	}
}

func holderCell(b survey.BlockedPartition) string {
	if len(b.Holders) == 0 {
		return cmp.Or(b.Error, "a marker that is not replicated yet")
	}
	h := b.Holders[0]
	name := cmp.Or(h.TransactionalID, fmt.Sprint("producer ", h.ProducerID))
	switch h.Verdict {
	case survey.Hanging:
		return name + ", hanging"
	case survey.Unknown:
		return name + "; " + h.Reason
	}
	return name
}

func transactionsAbortCommand() command {
	return command{
		name:    "transactions abort",
		usage:   "[ID] [flags]",
		summary: "abort an open or a hanging transaction",
		details: `With a transactional ID, its coordinator aborts the open transaction in all
partitions, and the producer's commit fails. One that is committing is refused.
This needs WRITE on the ID.

With --topic, --partition and --offset, it aborts the hanging transaction that
begins there, and refuses any other. This needs ALTER on the cluster and READ
on the topic.

Examples:
    oncelog transactions abort billing-1 --min-age 1m
    oncelog transactions abort --topic orders --partition 0 --offset 1204`,
		setup: setupTransactionsAbort,
	}
}

func setupTransactionsAbort(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var at survey.TopicPartition
	t.defineDestructive(fs)
	minAge := durationFlag(fs, "min-age", 0, "refuse a transaction that is younger than `DURATION`")
	fs.StringVar(&at.Topic, "topic", "", "the topic `NAME` of a hanging transaction")
	partitionFlag(fs, &at.Partition, "its partition `N`")
	offset := fs.Int64("offset", -1, "its first `OFFSET`")
	asJSON := fs.Bool("json", false, "print what was aborted as JSON")
	return func(args []string) int {
		byID := len(args) == 1 && at.Topic == "" && at.Partition < 0 && *offset < 0
		byPlace := len(args) == 0 && at.Topic != "" && at.Partition >= 0 && *offset >= 0
		if !byID && !byPlace {
			return p.usageError("expected a transactional id, or --topic, --partition and --offset")
		}
		if byPlace && *minAge != 0 {
			return p.usageError("--min-age needs a transactional id")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			if byID {
				return t.abortTransaction(ctx, p, admin.Cluster(), args[0], *minAge, *asJSON)
			}
			if _, err := survey.FindTopic(ctx, admin.Cluster(), at.Topic); err != nil {
				return err
			}
			err := t.confirm(p, "Abort the hanging transaction at offset %d of %s?", *offset, at)
			if err != nil {
				return err
			}
			h, err := survey.AbortHanging(ctx, admin.Cluster(), at, *offset)
			if err != nil {
				return err
			}
			return p.show(*asJSON, h, func(w io.Writer) {
				printLine(w, "Aborted the hanging transaction of producer %d in %s.",
					h.ProducerID, at)
			})
		}))
	}
}

func (t *target) abortTransaction(
	ctx context.Context, p *process, c survey.Cluster, id string, minAge time.Duration, asJSON bool,
) error {
	txn, err := survey.DescribeTransaction(ctx, c, id)
	age := time.Duration(txn.AgeMillis) * time.Millisecond
	if err != nil {
		return err
	}
	if txn.IsOngoing() && age < minAge {
		return fmt.Errorf("nothing was aborted: the transaction of %q is only %v old", id, age)
	}
	if txn.IsOngoing() {
		if txn.AwaitsOwner() {
			fmt.Fprintln(p.stderr, survey.AbortWarning)
		}
		err = t.confirm(p, "Abort the transaction of %s in %s, open for %v?",
			id, prose.Count(len(txn.Partitions), "partition"), age.Round(time.Second))
	}
	if err != nil {
		return err
	}
	if err := survey.AbortTransaction(ctx, c, txn); err != nil {
		return err
	}
	return p.show(asJSON, txn, func(w io.Writer) {
		printLine(w, "Aborted the transaction of %s in %s, after %v.",
			id, prose.Count(len(txn.Partitions), "partition"), age)
	})
}
