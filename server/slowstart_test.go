package server

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/testenv/memraft"
)

// A machine that freezes during the start looks the same.
func TestSingleVoterStartsAlthoughItsFirstEntryIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, _, err := config.Load(config.LoadOptions{Set: []string{"node.id=1"}})
		if err != nil {
			t.Fatal(err)
		}
		stores, _ := memraft.New()("", nil)
		stores.Log = slowLog{stores.Log, 6 * time.Second}
		c, err := cluster.Open(cluster.Options{
			NodeID: 1, Config: cfg, Logger: slog.New(slog.DiscardHandler),
			Stores: func(string, *slog.Logger) (cluster.Stores, error) { return stores, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
