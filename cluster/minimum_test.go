package cluster

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The share state has a minimum of 1, and so has the cluster. After the first raise, the latter is
// an operator's choice.
func TestMinimumIsRaisedOnlyWhereWritesGoOn(t *testing.T) {
	type ids = []int32
	whole := Partition{Replicas: ids{1, 2, 3}, ISR: ids{1, 2, 3}}
	moving := whole
	moving.Adding = ids{3}
	for name, c := range map[string]struct {
		p      Partition
		raised bool
		factor string // the topic's own
		want   string // the minimum of the cluster and of the topic
	}{
		"first":               {whole, false, "", "2 2"},
		"first, own factor":   {whole, false, "3", "2 2"},
		"first, two replicas": {Partition{Replicas: ids{1, 2}, ISR: ids{1, 2}}, false, "2", "2 1"},
		"first, one in sync":  {Partition{Replicas: ids{1, 2, 3}, ISR: ids{1}}, false, "", "1 1"},
		"late":                {whole, true, "", "1 2"},
		"late, chosen":        {whole, true, "3", "1 1"},
		"late, moving":        {moving, true, "", "1 1"},
		"late, two replicas":  {Partition{Replicas: ids{1, 2}, ISR: ids{1, 2}}, true, "", "1 1"},
		"late, two in sync":   {Partition{Replicas: ids{1, 2, 3}, ISR: ids{1, 2}}, true, "", "1 2"},
		"late, one in sync":   {Partition{Replicas: ids{1, 2, 3}, ISR: ids{1}}, true, "", "1 1"},
	} {
		const topic = kmsg.ConfigResourceTypeTopic
		d := newCluster(t, 3, 0, 0)
		d.static = testConfig(t, "balancer.enable=true", "balancer.min.replication.factor=3")
		c.p.Leader = 1
		c.p.Directories = make([][16]byte, len(c.p.Replicas))
		d.im = mustReplay(t, d.im, topicRecord{ShareGroupState, [16]byte{15: 1}, []Partition{c.p}},
			configRecord{topic, ShareGroupState, minInsyncReplicas, new("1")},
			clusterSetting(minInsyncReplicas, "1"), intentions{Raised: c.raised})
		if c.factor != "" {
			own := configRecord{topic, ShareGroupState, balancerFactor, &c.factor}
			d.im = mustReplay(t, d.im, own)
		}
		im := mustReplay(t, d.im, d.raiseMinimum()...)
		got := im.Config(kmsg.ConfigResourceTypeBroker, "")[minInsyncReplicas] + " " +
			im.Config(topic, ShareGroupState)[minInsyncReplicas]
		if again := im.raisesMinimum(safeFactor); got != c.want || again {
			t.Errorf("%s: got %s, want %s; again: %v", name, got, c.want, again)
		}
	}
}
