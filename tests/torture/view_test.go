//go:build torture && linux

package torture

import (
	"context"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/topology"
)

// followTables returns a view of each stage that keeps state, by topic.
func followTables(t *testing.T, dir string, b *broker) map[string]*topology.View[int] {
	options := topology.Options{
		Brokers: strings.Split(b.addr, ","),
		Logger:  slog.New(slog.NewTextHandler(createLog(t, dir, "views"), nil)),
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(maxIdle, cancel).Stop()
	views := map[string]*topology.View[int]{}
	for _, s := range stages {
		if s.fold != nil {
			view, err := topology.Follow[int](ctx, options, s.log)
			must(t, err)
			t.Cleanup(view.Close)
			views[s.log] = view
		}
	}
	return views
}

// checkViews checks that each view still follows, and reaches the final table.
func checkViews(t *testing.T, views map[string]*topology.View[int], final map[string]table) {
	for topic, view := range views {
		got := table{}
		testenv.Poll(maxIdle, func() bool {
			clear(got)
			for key, n := range view.All("") {
				got[key] += n
			}
			return maps.Equal(got, final[topic])
		})
		equal(t, "view of "+topic, got, final[topic])
		if err := view.Err(); err != nil {
			violation(t, "the view of %s stopped: %v", topic, err)
		}
	}
}
