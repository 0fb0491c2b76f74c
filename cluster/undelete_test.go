package cluster

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/protocol/report"
)

var keptID = [16]byte{7}

// keepingDecider decides for four brokers and the topic orders, whose replica on node 3 lags.
func keepingDecider(t *testing.T, more ...record) *decider {
	records := []record{
		configRecord{kmsg.ConfigResourceTypeBroker, "", DeletedRetention, new("1000")},
		topicRecord{"orders", keptID, []Partition{
			{Leader: 1, LeaderEpoch: 4, Replicas: []int32{3, 1, 2}, ISR: []int32{1, 2}},
		}},
	}
	for id := range int32(4) {
		records = append(records, brokerRecord{broker: Broker{ID: id + 1, Epoch: 1}})
	}
	return &decider{
		im: mustReplay(t, emptyImage(), append(records, more...)...), static: testConfig(t),
		clustered: true, below: func(int16) []int32 { return nil },
	}
}

func (d *decider) deleteOrders(t *testing.T) report.Deletion {
	req := &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 1, TopicNames: []string{"orders"}}
	report.AskForDeletions(req)
	resp, records := d.deleteTopics(req)
	d.im = mustReplay(t, d.im, records...)
	return report.DeletionOf(&resp.Topics[0])
}

func TestFinalDeletions(t *testing.T) {
	mixed := keepingDecider(t)
	mixed.below = func(int16) []int32 { return []int32{2} }
	tiered := keepingDecider(t,
		configRecord{kmsg.ConfigResourceTypeTopic, "orders", remoteStorageEnable, new("true")})
	for want, d := range map[string]*decider{"an earlier release": mixed, "tiered": tiered} {
		got := d.deleteOrders(t)
		if !strings.Contains(got.Final, want) || d.im.UsesUndelete() || d.im.level > 0 ||
			d.im.Topic("orders") != nil {
			t.Errorf("%s: got %+v at level %d", want, got, d.im.level)
		}
	}
}

func TestDeletedTopicIsInSnapshotsButNotInBackups(t *testing.T) {
	d := keepingDecider(t)
	d.deleteOrders(t)
	im, err := decodeSnapshot(encodeSnapshot(d.im))
	noError(t, err)
	got := im.DeletedTopic(keptID)
	if got == nil || im.level != quorum.SecurityLevel ||
		!reflect.DeepEqual(got.Partitions[0].Complete, []int32{1, 2}) {
		t.Errorf("the snapshot has %+v at level %d", got, im.level)
	}
	backup, err := DecodeBackup(d.im.EncodeBackup(nil))
	if err != nil || backup.UsesUndelete() {
		t.Errorf("the backup has a deleted topic, or the error %v", err)
	}
}

type copyOf struct {
	broker    int32
	end       int64
	witnessed bool
}

var undeleteCases = map[string]struct {
	copies   []copyOf
	left     bool // node 2 has left the cluster
	drained  bool // node 2 is cordoned, and has no replica
	leader   int32
	isr      []int32
	replicas []int32
	gap      string
}{
	"all nodes run": {
		copies: []copyOf{{1, 9, true}, {2, 10, true}, {3, 5, true}},
		leader: 2, isr: []int32{1, 2},
	},
	"one complete copy is enough": {
		copies: []copyOf{{1, 9, true}, {3, 5, true}}, leader: 1, isr: []int32{1},
	},
	"all have crashed": {
		copies: []copyOf{{1, 7, false}, {2, 9, false}, {3, 5, false}},
		leader: 2, isr: []int32{2},
	},
	"one has crashed and one is down": {
		copies: []copyOf{{1, 7, false}, {3, 5, true}}, leader: 1, isr: []int32{1},
		gap: "from offset 7 on may be missing: no intact copy is available from node 2",
	},
	"only the lagging one is left": {
		copies: []copyOf{{3, 5, true}}, leader: 3, isr: []int32{3}, gap: "from offset 5 on",
	},
	"none is left": {leader: 3, isr: []int32{3}, gap: "all its records are missing"},
	"a node is drained": {
		copies: []copyOf{{1, 9, true}, {2, 10, true}}, drained: true, leader: 1,
		isr: []int32{1}, replicas: []int32{3, 1, 4},
	},
	"a node has left": {
		copies: []copyOf{{1, 9, true}}, left: true, leader: 1, isr: []int32{1},
		replicas: []int32{3, 1, 4},
	},
}

func TestUndeleteChoosesTheISR(t *testing.T) {
	for name, c := range undeleteCases {
		t.Run(name, func(t *testing.T) {
			d := keepingDecider(t)
			d.deleteOrders(t)
			if c.left {
				d.im = mustReplay(t, d.im, removeBrokerRecord{2, 1})
			}
			if c.drained {
				d.im = mustReplay(t, d.im,
					intentions{Nodes: []nodeState{{ID: 2, State: report.NodeCordoned}}})
			}
			o := UndeleteOrder{Index: d.im.DeletedTopic(keptID).Index}
			o.TopicID = keptID
			o.As = "orders"
			for _, each := range c.copies {
				kept := KeptCopy{Broker: each.broker, BrokerEpoch: 1, End: each.end}
				if each.witnessed {
					kept.Witnessed = o.Index
				}
				o.Copies = append(o.Copies, kept)
			}
			u, records, err := d.undelete(o)
			noError(t, err)
			if c.gap != "" {
				if records != nil || len(u.Gaps) != 1 || !strings.Contains(u.Gaps[0].Text, c.gap) {
					t.Fatalf("got %+v", u)
				}
				o.Partial = true
				_, records, _ = d.undelete(o)
			}
			im := mustReplay(t, d.im, records...)
			p := im.Topic("orders").Partitions[0]
			if p.Leader != c.leader || !slices.Equal(p.ISR, c.isr) || p.LeaderEpoch != 5 ||
				c.replicas != nil && !slices.Equal(p.Replicas, c.replicas) ||
				im.DeletedTopic(keptID) != nil {
				t.Errorf("got %+v", p)
			}
		})
	}
}

// A replica stays in the ELR until it returns, although it may have lost its tail.
func TestUndeleteComparesTheLastELRWithThoseThatHaveReturned(t *testing.T) {
	p := deletedPartition(&Partition{
		Leader: noLeader, Replicas: []int32{3, 1, 2}, ELR: []int32{3}, LastKnownELR: []int32{1, 2},
	})
	chosen, gap := p.choose(9, map[int32]KeptCopy{
		1: {Broker: 1, End: 5, Witnessed: 9}, 2: {Broker: 2, End: 5, Witnessed: 9},
		3: {Broker: 3, End: 4},
	})
	if len(chosen) != 1 || chosen[0].End != 5 || gap != "" {
		t.Errorf("got %+v, and the gap %q", chosen, gap)
	}
}
