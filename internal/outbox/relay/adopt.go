package relay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
)

// adopt returns the receipt that the table continues, and stores it as the table's own. It refuses
// if only an operator can tell. It precedes every deletion.
func (r *relay) adopt(ctx context.Context, stored storedReceipt) (last storedReceipt, err error) {
	identity := r.table.Identity()
	last, err = r.followRename(ctx, stored)
	if err != nil {
		return last, err
	}
	from := databaseOf(last.Origin)
	switch {
	case !last.found && r.TransactionalID == "":
		last, err = r.predecessor(ctx)
	case from != "" && from != databaseOf(identity.Origin) && from != r.TakeOver:
		err = outbox.SetupError(fmt.Sprintf("the transactional id %s has a receipt from the "+
			"database %s, and this is %s. If this database replaces that one, and that one's "+
			"rows were the real ones, start the relay with --take-over %[2]s. Otherwise give it "+
			"another --transactional-id", r.id, from, databaseOf(identity.Origin)))
	}
	if err == nil {
		err = r.checkColumns(last.Columns, identity.Columns)
	}
	if err == nil {
		err = r.park(ctx, last)
	}
	if err != nil {
		return last, err
	}
	if databaseOf(last.Origin) != databaseOf(identity.Origin) {
		last.Times = ""
		last.Transaction = 0
	}
	if last.Origin != "" { // A receipt of v0.5.0 is known by the lack of it.
		last.Origin = identity.Origin
		last.Columns = identity.Columns
	}
	if reflect.DeepEqual(last.Receipt, stored.Receipt) {
		return last, nil
	}
	err = r.producer.commitRows(ctx, nil, r.id, last.Receipt)
	return last, cmp.Or(err, r.producer.checkEnded())
}

// checkColumns refuses if a column has vanished, because it may only have another name.
func (r *relay) checkColumns(before, now []string) error {
	for _, column := range before {
		if !slices.Contains(now, column) && !slices.Contains(r.Dropped, column) {
			return outbox.SetupError(fmt.Sprintf("table %s no longer has the column %s. If it "+
				"has another name, start the relay with --column %[2]s=NAME. To send the records "+
				"without it, start the relay with --dropped %[2]s", r.Names, column))
		}
	}
	return nil
}

// databaseOf returns an origin without its timeline.
func databaseOf(origin string) string {
	parts := strings.Split(origin, "/")
	return strings.Join(parts[:min(len(parts), 2)], "/")
}

// predecessor returns the last receipt of the same table on another server, if this one continues
// it. The default transactional ids of the two differ only in the system identifier at their end.
func (r *relay) predecessor(ctx context.Context) (storedReceipt, error) {
	prefix := strings.TrimRight(r.id, digits)
	byServer := map[string]storedReceipt{}
	err := r.scan(ctx, func(record *kgo.Record) error {
		server, ok := strings.CutPrefix(string(record.Key), prefix)
		if !ok || server == "" || strings.Trim(server, digits) != "" {
			return nil
		}
		last := storedReceipt{found: true, time: record.Timestamp}
		delete(byServer, server)
		if decodeReceipt(record.Value, &last.Receipt) {
			last.Previous = string(record.Key)
			byServer[server] = last
		}
		return nil
	})
	if err != nil || len(byServer) == 0 || byServer[r.TakeOver].found ||
		byServer[r.UnrelatedTo].found {
		return byServer[r.TakeOver], err
	}
	servers := slices.SortedFunc(maps.Keys(byServer),
		func(a, b string) int { return byServer[b].time.Compare(byServer[a].time) })
	return storedReceipt{}, outbox.SetupError(fmt.Sprintf("the brokers have receipts for a table "+
		"and a database of the same names on another server (system identifier %s). If the table "+
		"%s continues that one, as after a dump or pg_upgrade, start the relay with --take-over "+
		"%s, so that no row is sent twice. If it is another table, start the relay with "+
		"--unrelated-to %[3]s", strings.Join(servers, " or "), r.Names, servers[0]))
}

const digits = "0123456789"

// park copies a receipt of another origin. If that database is still in use, its relay needs it.
func (r *relay) park(ctx context.Context, last storedReceipt) error {
	origin := r.table.Identity().Origin
	if last.Origin == "" || last.Origin == origin {
		return nil
	}
	r.say("The last receipt is from the database %s, and this is %s: a failover, a restore "+
		"or a copy. If both are in use, give each its own --transactional-id.", last.Origin, origin)
	err := r.producer.commitRows(ctx, nil, parkedKey(r.id, last.Origin), last.Receipt)
	return cmp.Or(err, r.producer.checkEnded())
}
