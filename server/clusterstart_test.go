package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Node 3 votes at once, but takes ten seconds to format its log directory.
func TestInitialTopicsWaitForTheirBrokers(t *testing.T) {
	for _, settings := range [][]string{
		{"create.topics=t:1:3"},
		{"create.topics=t", "default.replication.factor=3"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, settings...)
			until := time.Now().Add(10 * time.Second)
			c.nodes[3].inject = func(op vfs.Op) error {
				if op.Kind == vfs.OpRename && strings.Contains(op.Name, logdir.PropertiesFile) {
					time.Sleep(time.Until(until))
				}
				return nil
			}
			c.start(1, 2, 3)
			if replicas := c.partition("t", 0).Replicas; len(replicas) != 3 {
				t.Errorf("replicas %v", replicas)
			}
		})
	}
}
