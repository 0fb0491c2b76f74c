package cluster

import (
	"fmt"
	"slices"
	"testing"

	"oncelog/internal/balance"
)

// Broker 1 leads, and min.insync.replicas is 2.
func TestRestartOfAFailedReplicaCostsNoDurability(t *testing.T) {
	type ids = []int32
	for name, c := range map[string]struct {
		p              Partition
		target, failed ids
		want           string
	}{
		"it is paced": {
			Partition{Replicas: ids{1, 2, 4}, ISR: ids{1, 4}}, ids{1, 2, 4}, ids{2},
			"[1 2 4] adding [2] elr [] offline []",
		},
		"the minimum stays": {
			Partition{Replicas: ids{1, 2}, ISR: ids{1}, ELR: ids{2}}, ids{1, 2}, ids{2},
			"[1 2] adding [] elr [] offline []",
		},
		"a cancellation would keep it": {
			Partition{Replicas: ids{1, 2, 3}, ISR: ids{1, 3}}, ids{1, 2, 4}, ids{2},
			"[1 2 4 3] adding [4] elr [] offline []",
		},
		"the second follows": {
			Partition{Replicas: ids{1, 2, 4}, ISR: ids{1, 4}, Adding: ids{4}}, ids{1, 2, 4}, ids{2},
			"[1 2 4] adding [4] elr [] offline []",
		},
	} {
		d := newCluster(t, 4, 0, 0)
		id := [16]byte{15: 1}
		d.static = testConfig(t, "min.insync.replicas=2", "balancer.enable=true")
		c.p.Leader = 1
		c.p.Directories = make([][16]byte, len(c.p.Replicas))
		for _, broker := range c.failed {
			c.p.Directories[slices.Index(c.p.Replicas, broker)][0] = 'x'
		}
		d.im = mustReplay(t, d.im, topicRecord{"t", id, []Partition{c.p}})
		s := &survey{topics: []*Topic{d.im.Topic("t")}, ids: []partitionID{{id, 0}}}
		s.Partitions = make([]balance.Partition, 1)
		e := d.elector()
		e.startReassignment(s,
			balance.Move{Target: c.target, Recopy: c.failed, Reason: balance.Rebuild})
		im := mustReplay(t, d.im, e.records...)
		p := &im.Topic("t").Partitions[0]
		got := fmt.Sprint(p.Replicas, " adding ", p.Adding, " elr ", p.ELR, " offline ",
			filter(p.Replicas, func(broker int32) bool { return im.Offline(p, broker) }))
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
