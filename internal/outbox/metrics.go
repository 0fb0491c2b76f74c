package outbox

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

const scrapeTimeout = 5 * time.Second

// Counters are what a relay reports about itself.
type Counters struct {
	Rows, Resent, DeadLetters, Failures atomic.Int64
	Active, Blocked, Gap                atomic.Bool
}

// Metrics serves the counters and the backlog in Prometheus's text format. Each request measures
// the backlog, so that it is current while the relay is stalled. One does so at a time.
func Metrics(c *Counters, backlog func(context.Context) (Backlog, error)) http.Handler {
	turn := make(chan struct{}, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), scrapeTimeout)
		defer cancel()
		b := Backlog{}
		err := context.DeadlineExceeded
		select {
		case turn <- struct{}{}:
			b, err = backlog(ctx)
			<-turn
		case <-ctx.Done():
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		write := func(name, kind string, value any, help string) {
			fmt.Fprintf(w, "# HELP %[1]s %[2]s\n# TYPE %[1]s %[3]s\n%[1]s %[4]v\n",
				"oncelog_outbox_"+name, help, kind, value)
		}
		bit := map[bool]int{true: 1}
		write("relayed_rows_total", "counter", c.Rows.Load(), "Rows whose records have committed.")
		write("resent_rows_total", "counter", c.Resent.Load(), "Kept rows that were sent again.")
		write("dead_letters_total", "counter", c.DeadLetters.Load(), "Bad rows that were moved.")
		write("gap", "gauge", bit[c.Gap.Load()], "1 if the brokers have lost rows for good.")
		write("failures_total", "counter", c.Failures.Load(), "Times the relay has started over.")
		write("active", "gauge", bit[c.Active.Load()], "1 if this relay has the table's lock.")
		write("blocked", "gauge", bit[c.Blocked.Load()], "1 if a bad row holds up its topic.")
		write("database_up", "gauge", bit[err == nil], "1 if the backlog could be measured.")
		if err == nil {
			write("backlog_rows", "gauge", b.Rows, "Rows in the table; estimated above 100,000.")
			write("backlog_age_seconds", "gauge", b.AgeSeconds, "Age of the table's first row.")
		}
	})
}
