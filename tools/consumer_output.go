package tools

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const forever = time.Duration(math.MaxInt64)

var errIdle = kclient.Coded("no record arrived within --timeout-ms", kerr.RequestTimedOut)

// printer is the part that the console consumer and the share consumer have in common.
type printer struct {
	*command
	formatter   *formatter
	limit       int64 // maximum for count; negative for no limit
	idleTimeout time.Duration

	count int64
	idle  *time.Timer // stopped while records are printed, because slow output is not idleness
}

func (c *command) printer() (*printer, error) {
	f, err := c.formatter()
	p := &printer{
		command: c, formatter: f, limit: c.number("max-messages", -1), idleTimeout: forever,
	}
	if ms := c.number("timeout-ms", -1); ms >= 0 && ms < forever.Milliseconds() {
		p.idleTimeout = time.Duration(ms) * time.Millisecond
	}
	return p, err
}

// run calls consume with a context that ends at --timeout-ms, and prints the summary.
func (p *printer) run(ctx context.Context, consume func(context.Context) error) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p.idle = time.AfterFunc(p.idleTimeout, func() { cancel(errIdle) })
	defer p.idle.Stop()
	if p.limit != 0 {
		err = consume(ctx)
	}
	switch idle := errors.Is(err, context.Canceled) && context.Cause(ctx) == errIdle; {
	case idle && p.Brokers == nil:
		err = failf("No broker responded at %s within --timeout-ms.",
			strings.Join(p.Bootstrap, ","))
	case idle:
		p.notef("%s", withException(errIdle))
		err = nil
	}
	p.notef("Processed a total of %d messages", p.count)
	return err
}

// print buffers the line for r. The error is that of the formatter; Flush reports those of writes.
func (p *printer) print(r *kgo.Record) error {
	line, err := p.formatter.format(p.stdout.AvailableBuffer(), r)
	if err == nil {
		_, _ = p.stdout.Write(line)
	}
	return err
}

// groupID returns the group that --group or the property group.id names.
func (c *command) groupID(p *kclient.Properties, fallback string) string {
	if c.has("group") {
		fallback = c.value("group")
	}
	id := p.Text("group.id", fallback)
	if c.has("group") && id != fallback {
		p.Failf("The group ids of --group and of the property group.id do not match.")
	}
	return id
}

// fetchOptions reads the properties that limit a fetch. The default size is below Kafka's, because
// franz-go decodes a whole response, and short records then take 20 times their size.
func fetchOptions(p *kclient.Properties) []kgo.Opt {
	wait := p.Duration("fetch.max.wait.ms", 500*time.Millisecond)
	return []kgo.Opt{
		kgo.FetchMinBytes(p.Number("fetch.min.bytes", 1)),
		kgo.FetchMaxBytes(min(p.Number("fetch.max.bytes", 2<<20), kclient.MaxBatchBytes)),
		kgo.FetchMaxWait(max(wait, 10*time.Millisecond)),
	}
}

// checkTopics returns an error if waiting cannot make one of the topics readable.
func checkTopics(topics []kmsg.MetadataResponseTopic) error {
	for _, t := range topics {
		if err := kclient.CodeError(t.ErrorCode, nil); err != nil && !kerr.IsRetriable(err) {
			return fmt.Errorf("topic '%s': %w", *t.Topic, err)
		}
	}
	return nil
}
