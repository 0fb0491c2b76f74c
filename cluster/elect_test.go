package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// formCluster returns d's image with n unfenced brokers, whose directories are a, b and so on.
func formCluster(t testing.TB, d *decider, n int32) *Image {
	for id := int32(1); id <= n; id++ {
		records, err := d.register(Registration{
			BrokerID: id, ClusterID: "c", LogDirs: [][16]byte{{15: byte('a' + id - 1)}},
		})
		noError(t, err)
		d.im = mustReplay(t, d.im, records...)
	}
	for id := int32(1); id <= n; id++ {
		d.im = mustReplay(t, d.im, d.unfence(id)...)
	}
	return d.im
}

// newCluster returns a decider for brokers that share topics with three replicas.
func newCluster(t testing.TB, brokers int32, topics, partitions int) *decider {
	d := &decider{
		im: emptyImage(), static: testConfig(t, "min.insync.replicas=2"), clustered: true,
	}
	formCluster(t, d, brokers)
	var records []record
	for i := range topics {
		id := [16]byte{2: byte(i >> 8), 3: byte(i), 15: 1}
		placed, err := d.placeRoundRobin(id, 0, partitions, 3)
		noError(t, err)
		records = append(records, topicRecord{fmt.Sprint("t", i), id, placed})
	}
	d.im = mustReplay(t, d.im, records...)
	return d
}

// The partitions of a lost leader go to all other brokers in equal shares.
func TestLostLeaderIsSpread(t *testing.T) {
	for _, brokers := range []int32{3, 5} {
		d := newCluster(t, brokers, 1, 60)
		leads := map[int32]int32{}
		for _, p := range mustReplay(t, d.im, d.fence(2)...).Topic("t0").Partitions {
			leads[p.Leader]++
			if len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) != 3 {
				t.Errorf("replicas %v", p.Replicas)
			}
		}
		for id, n := range leads {
			if id == 2 || n != 60/(brokers-1) {
				t.Errorf("%d brokers: partitions by leader are %v", brokers, leads)
			}
		}
	}
}

// model is one partition with three replicas and min.insync.replicas=2, whose logs it tracks.
type model struct {
	t         *testing.T
	d         *decider
	logs      [4][]int // by broker
	dirs      [4][16]byte
	committed []int
	serial    int // of records, incarnations and directories
}

func (m *model) partition() *Partition { return &m.d.im.Topic("t0").Partitions[0] }

func (m *model) apply(records []record, err error) {
	noError(m.t, err)
	m.d.im = mustReplay(m.t, m.d.im, records...)
}

func (m *model) restart(id int32, previousEpoch int64) {
	m.apply(m.d.register(Registration{
		BrokerID: id, ClusterID: "c", Incarnation: [16]byte{byte(m.serial), 1},
		LogDirs: [][16]byte{m.dirs[id]}, PreviousEpoch: previousEpoch,
	}))
}

// propose lets the leader, if there is one, propose an ISR. The controller may reject it.
func (m *model) propose(isr []int32) {
	p := m.partition()
	if p.Leader == noLeader {
		return
	}
	_, records := m.d.alterPartition(&kmsg.AlterPartitionRequest{
		Version: 2, BrokerID: p.Leader, BrokerEpoch: m.d.im.Broker(p.Leader).Epoch,
		Topics: []kmsg.AlterPartitionRequestTopic{{
			TopicID: m.d.im.Topic("t0").ID,
			Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
				LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, NewISR: isr,
			}},
		}},
	})
	m.apply(records, nil)
}

// step performs one random event on a broker. Only the broker named by faulty loses records.
func (m *model) step(rng *rand.Rand, faulty int32) {
	m.serial++
	id := 1 + rng.Int32N(3)
	p := m.partition()
	switch event := rng.IntN(13); {
	case event < 2 && p.Leader != noLeader:
		m.logs[p.Leader] = append(m.logs[p.Leader], m.serial)
		if len(p.ISR) >= 2 && event == 0 {
			m.committed = slices.Clone(m.logs[p.Leader])
			for _, member := range p.ISR {
				m.logs[member] = slices.Clone(m.committed)
			}
		}
	case event < 4 && p.Leader != noLeader:
		m.logs[id] = slices.Clone(m.logs[p.Leader])
		m.propose(union(p.ISR, []int32{id}))
	case event == 4:
		m.propose(without(p.ISR, id))
	case event == 5:
		m.apply(m.d.fence(id), nil)
	case event == 6:
		m.apply(m.d.beginShutdown(id), nil)
	case event == 7:
		m.apply(m.d.balanceLeaders(), nil)
	case event == 8 && id != faulty:
		m.restart(id, m.d.im.Broker(id).Epoch)
	case event == 8:
		m.logs[id] = m.logs[id][:rng.IntN(len(m.logs[id])+1)]
		m.restart(id, -1)
	case event == 9 && id == faulty:
		if m.d.im.Broker(id).Fenced {
			m.apply(m.d.unregister(id))
		}
		m.logs[id] = nil
		m.dirs[id] = [16]byte{byte(m.serial), 1}
		m.restart(id, -1)
	default:
		m.apply(m.d.unfence(id), nil)
	}
}

func (m *model) check(old *Partition) error {
	p := m.partition()
	for _, id := range union(p.ISR, p.ELR) {
		if log := m.logs[id]; !slices.Equal(log[:min(len(log), len(m.committed))], m.committed) {
			return fmt.Errorf("replica %d has %v of the committed %v", id, log, m.committed)
		}
	}
	switch {
	case p.Recovering:
		return fmt.Errorf("the election was unclean")
	case (p.Leader == noLeader) != (len(p.ISR) == 0):
		return fmt.Errorf("leader and ISR disagree")
	case (p.Leader != old.Leader) != (p.LeaderEpoch > old.LeaderEpoch):
		return fmt.Errorf("leader and leader epoch disagree")
	case p.Leader == noLeader && firstOf(p.ELR, func(id int32) bool {
		return m.d.im.Broker(id).active()
	}) != noLeader:
		return fmt.Errorf("an eligible leader is not elected")
	}
	return nil
}

// Whatever happens to the brokers, while only one of them loses records, every leader has all
// committed records, and the partition has a leader once all brokers are back.
func TestElectionsKeepCommittedRecords(t *testing.T) {
	formed := newCluster(t, 3, 1, 1)
	for seed := range testenv.Size[uint64](60, 300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := model{t: t, d: new(*formed), dirs: [4][16]byte{{}, {15: 'a'}, {15: 'b'}, {15: 'c'}}}
		for step := range 100 {
			old := m.partition()
			m.step(rng, 1+int32(seed%3))
			if err := m.check(old); err != nil {
				t.Fatalf("seed %d, step %d: %v\nbefore: %s\nafter:  %s",
					seed, step, err, describePartition(old), describePartition(m.partition()))
			}
		}
		m.serial++
		for _, b := range m.d.im.Brokers() {
			m.restart(b.ID, b.Epoch)
			m.apply(m.d.unfence(b.ID), nil)
		}
		if p := m.partition(); p.Leader == noLeader {
			t.Fatalf("seed %d: %s", seed, describePartition(p))
		}
	}
}

// commit takes records through their encoding to the next image.
func commit(b *testing.B, im *Image, records []record) {
	_, records, err := decodeEntry(encodeEntry(1, records))
	noError(b, err)
	mustReplay(b, im, records...)
}

// BenchmarkFence decides, encodes, decodes and replays the loss of a broker with 3,000 replicas.
func BenchmarkFence(b *testing.B) {
	for _, topics := range []int{1, 100, 3000} {
		b.Run(fmt.Sprint("topics=", topics), func(b *testing.B) {
			d := newCluster(b, 3, topics, 3000/topics)
			for b.Loop() {
				commit(b, d.im, d.fence(1))
			}
		})
	}
}
