package admin

import (
	"context"
	"io"

	"oncelog/internal/admin/bench"
	"oncelog/internal/admin/consume"
	"oncelog/internal/admin/produce"
	"oncelog/internal/admin/queue"
	"oncelog/internal/admin/verify"
	"oncelog/internal/outbox/relay"
	"oncelog/protocol/report"
)

// Bench measures a cluster with loads on a new topic, which it then deletes.
func (a Admin) Bench(ctx context.Context, o bench.Options) error {
	return bench.Run(ctx, a.client, a.cluster, o)
}

// Consume reads records until the end that the logs had at its start, or until ctx ends. It never
// creates a topic.
func (a Admin) Consume(ctx context.Context, o consume.Options) error {
	return consume.Run(ctx, a.client, a.cluster, o)
}

// IsTable reports whether a topic holds the table of a topology, whose transactions all end with a
// record of bookkeeping.
func (a Admin) IsTable(ctx context.Context, topic string) (bool, error) {
	return consume.IsTable(ctx, a.cluster, topic)
}

// Outbox relays the rows of a table to topics, exactly once and in the order of their ids. When ctx
// ends, it finishes the current round, and returns nil if that succeeds. It retries after every
// error, except that it returns one in its setup before it has started.
func (a Admin) Outbox(ctx context.Context, o relay.Options) error {
	return relay.Run(ctx, a.client, o)
}

// Produce writes the lines of input as records, and returns once all in-sync replicas have them. It
// never creates a topic. It stops at the first bad line, and the error then says what was written.
// A Read of input that blocks may outlast the call.
func (a Admin) Produce(
	ctx context.Context, input io.Reader, o produce.Options,
) (produce.Result, error) {
	return produce.Run(ctx, a.client, a.cluster, input, o)
}

// Queue returns the state of a share group.
func (a Admin) Queue(ctx context.Context, name string) (*queue.Queue, error) {
	return queue.Inspect(ctx, a.client, name)
}

// Redrive appends a share group's dead-letter records to the partitions that they came
// from, each at most once, and reports to out. When ctx ends, it finishes the current round.
func (a Admin) Redrive(
	ctx context.Context, name string, o queue.RedriveOptions, out io.Writer,
) error {
	return queue.Redrive(ctx, a.client, name, o, out)
}

// VerifyMirror compares the records of this cluster with those of its source.
func (a Admin) VerifyMirror(
	ctx context.Context, source Admin, progress func(done, total int64),
) (report.MirrorComparison, error) {
	return verify.Run(ctx,
		verify.Options{Source: source.client, Mirror: a.client, Progress: progress})
}
