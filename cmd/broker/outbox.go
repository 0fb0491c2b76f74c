package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol"
	"oncelog/tools"
)

func outboxCommand() command {
	return command{
		name:    "outbox",
		usage:   "[flags]",
		summary: "relay the rows of a PostgreSQL table to topics, exactly once",
		details: `An application inserts a row in the same transaction as its other changes. The
relay turns each row into one record for read_committed consumers, and deletes
it. It runs until it is interrupted. A second relay stands by, and takes over.

The database is named by --database, or by PGHOST, PGDATABASE, PGUSER and the
other variables and files of libpq. Pass the password in PGPASSWORD or
~/.pgpass. Names are case-sensitive, and need no quotes.

A row that cannot be sent holds up the later rows of its topic. The relay prints
its id, with the statements that correct or discard it. With --dead-letters, it
moves such a row to the table TABLE_dead instead.

With --keep, sent rows move to the table TABLE_sent. If the brokers are restored
from a backup, the relay sends those again that the backup lacks. After
"restore --partial", start it once with --verify for each topic that has holes.

Examples:
    oncelog outbox --print-table | psql
    oncelog outbox --print-table --keep 2d --dead-letters | psql
    oncelog outbox --database postgres://relay@db/shop -b kafka-1:9092
    oncelog outbox --table shop.events --column value=payload`,
		setup: setupOutbox,
	}
}

// A tableFlags names an outbox table.
type tableFlags struct {
	connection string
	names      outbox.Names
}

func (f *tableFlags) define(fs *flag.FlagSet) {
	fs.StringVar(&f.connection, "database", "", "connect to this `URL`, or with libpq's keywords")
	fs.Func("table", "the `[SCHEMA.]TABLE` (default outbox)", f.names.SetTable)
	fs.Func("column", "the table has `COLUMN=NAME`, as in value=payload; repeatable",
		f.names.SetColumn)
}

// defineDecisions defines the flags with which an operator decides after a restore or a migration.
func defineDecisions(fs *flag.FlagSet, o *tools.OutboxOptions) {
	fs.BoolVar(&o.Resend, "resend", false,
		"send the kept rows again for which the brokers have no receipt")
	fs.Func("verify", "send the kept rows again that this `TOPIC` lacks anywhere; repeatable",
		func(topic string) error {
			o.Verify = append(o.Verify, topic)
			return protocol.CheckTopicName(topic)
		})
	answer := func(to *[]string) func(string) error {
		return func(name string) error {
			if name != "" { // A service's variable may be empty.
				*to = append(*to, name)
			}
			return nil
		}
	}
	fs.Func("take-over", "the table continues the receipts that a refusal calls `NAME`; repeatable",
		answer(&o.TakeOver))
	fs.Func("unrelated-to",
		"the table does not continue the receipts that a refusal calls `NAME`; repeatable",
		answer(&o.UnrelatedTo))
	fs.Func("dropped", "the table has lost the optional `COLUMN` on purpose; repeatable",
		func(column string) error {
			if column != outbox.Key && column != outbox.Partition && column != outbox.Headers {
				return errors.New("expected key, partition or headers")
			}
			o.Dropped = append(o.Dropped, column)
			return nil
		})
}

func setupOutbox(p *process, fs *flag.FlagSet) func([]string) int {
	t := target{changes: true, heapFloor: relayHeapFloor}
	table := tableFlags{}
	o := tools.OutboxOptions{Counters: new(outbox.Counters), Notef: p.notef}
	t.define(fs)
	table.define(fs)
	printTable := fs.Bool("print-table", false, "only print the statements that create the tables")
	var tables outbox.Options
	durationVar(fs, &tables.Keep, "keep", 0,
		"keep sent rows for this `DURATION`, in case the brokers are restored")
	defineDecisions(fs, &o)
	fs.BoolVar(&tables.DeadLetters, "dead-letters", false, "move bad rows to a table of their own")
	metrics := fs.String("metrics", "", "serve /metrics at `HOST:PORT`")
	durationVar(fs, &o.PollInterval, "poll-interval", 20*time.Millisecond,
		"read an empty table again after this `DURATION` (default 20ms)")
	fs.StringVar(&o.ReceiptsTopic, "receipts-topic", "outbox.receipts",
		"keep the progress in this `TOPIC` (default outbox.receipts)")
	fs.StringVar(&o.TransactionalID, "transactional-id", "",
		"use this `ID`; all relays of a table need the same, and other tables another")
	return func(args []string) int {
		switch {
		case len(args) > 0:
			return p.usageError("expected only flags: name the table with --table, and the " +
				"database with --database")
		case tables.Keep < 0 || (o.Resend || o.Verify != nil) && tables.Keep == 0:
			return p.usageError("--resend and --verify need --keep, and --keep a positive duration")
		case slices.ContainsFunc(o.TakeOver,
			func(name string) bool { return slices.Contains(o.UnrelatedTo, name) }):
			return p.usageError("--take-over and --unrelated-to contradict each other")
		case *printTable:
			fmt.Fprint(p.stdout, table.names.CreateTables(tables))
			return 0
		case o.PollInterval < time.Millisecond || o.PollInterval > 10*time.Second:
			return p.usageError("--poll-interval must be from 1ms to 10s")
		case protocol.CheckTopicName(o.ReceiptsTopic) != nil:
			return p.usageError("--receipts-topic is not a valid name of a topic")
		}
		db, err := outbox.NewDatabase(table.connection, table.names, tables)
		if err != nil {
			return p.usageError("%v", err)
		}
		o.Names = table.names
		o.Open = db.Open
		o.ShowRefusal = db.ShowRefusal
		if *metrics != "" {
			stop, err := p.serveMetrics(*metrics, outbox.Metrics(o.Counters, db.Backlog))
			if err != nil {
				return p.fail(1, fmt.Errorf("--metrics: %w", err))
			}
			defer stop()
		}
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			return admin.Outbox(ctx, o)
		})
	}
}

func (p *process) serveMetrics(address string, metrics http.Handler) (stop func(), err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	const timeout = 10 * time.Second
	server := &http.Server{Handler: mux, ReadTimeout: timeout, WriteTimeout: timeout}
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(listener) })
	p.notef("The metrics are at http://%s/metrics.", listener.Addr())
	return func() {
		server.Close()
		serving.Wait()
	}, nil
}

func outboxStatusCommand() command {
	return command{
		name:    "outbox status",
		usage:   "[flags]",
		summary: "show how many rows wait in an outbox table, and for how long",
		details: `It asks only the database. The exit code is 1 if no relay has the table, if a
relay refuses it, if the first row has waited for a minute, or if the brokers
lack rows that were sent.`,
		setup: setupOutboxStatus,
	}
}

func setupOutboxStatus(p *process, fs *flag.FlagSet) func([]string) int {
	var table tableFlags
	table.define(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		db, err := outbox.NewDatabase(table.connection, table.names, outbox.Options{})
		if len(args) > 0 {
			err = errors.New("expected only flags")
		}
		if err != nil {
			return p.usageError("%v", err)
		}
		b, err := awaitRelay(db)
		if err != nil {
			return p.fail(1, err)
		}
		text := "The table is empty."
		stalled := b.AgeSeconds >= 60
		if b.FirstID != nil {
			text = fmt.Sprintf("The table has %s. The first, with id %d, has waited for %v.",
				prose.Count(b.Rows, "row"), *b.FirstID,
				time.Duration(b.AgeSeconds*1000)*time.Millisecond)
		}
		switch {
		case *asJSON:
			err = p.printJSON(b)
		case b.Refused:
			printLine(p.stdout, "%s A relay is running, but refuses to go on: its log has the "+
				"cause and the fix.", text)
		case !b.Relayed:
			printLine(p.stdout, "%s No relay is running, or none can reach the brokers.", text)
		case b.Gap:
			printLine(p.stdout, "%s The brokers have lost rows that were sent: see the relay's "+
				"log. To clear this report, restart the relay once it has sent another row.", text)
		case b.Debt:
			printLine(p.stdout, "%s A topic is missing, unchecked or lacks kept rows, as "+
				"after a restore, and no kept row expires: see the relay's log.", text)
		case stalled:
			printLine(p.stdout, "%s The relay is stalled or behind: see its log.", text)
		default:
			printLine(p.stdout, "%s A relay is running.", text)
		}
		if err == nil && (stalled || !b.Relayed || b.Refused || b.Gap || b.Debt) {
			err = errUnhealthy
		}
		return p.exit(err)
	}
}

// awaitRelay returns the backlog. It gives a relay the time to take the lock again after an error
// or a change of the table.
func awaitRelay(db *outbox.Database) (outbox.Backlog, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	for {
		b, err := db.Backlog(context.Background())
		if err != nil || b.Relayed && !b.Refused || !sleep.For(ctx, 250*time.Millisecond) {
			return b, err
		}
	}
}
