package cluster

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// place returns the partitions of a new topic. It uses the manual assignment if there is one.
func (d *decider) place(t *kmsg.CreateTopicsRequestTopic, id [16]byte) ([]Partition, error) {
	if len(t.ReplicaAssignment) > 0 {
		return d.placeManually(t)
	}
	n := t.NumPartitions
	factor := t.ReplicationFactor
	if factor < -1 || factor == 0 {
		return nil, reject(kerr.InvalidReplicationFactor,
			"Replication factor must be larger than 0, or -1 to use the default value.")
	}
	if n < -1 || n == 0 {
		return nil, reject(kerr.InvalidPartitions,
			"Number of partitions was set to an invalid non-positive value.")
	}
	if n == -1 {
		n = d.numPartitions()
	}
	if factor == -1 {
		factor = d.replicationFactor()
	}
	return d.placeRoundRobin(id, 0, int(n), int(factor))
}

func (d *decider) placeManually(t *kmsg.CreateTopicsRequestTopic) ([]Partition, error) {
	if t.ReplicationFactor != -1 {
		return nil, reject(kerr.InvalidRequest, "A manual partition assignment was specified, "+
			"but replication factor was not set to -1.")
	}
	if t.NumPartitions != -1 {
		return nil, reject(kerr.InvalidRequest,
			"A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	byIndex := make(map[int32]Partition, len(t.ReplicaAssignment))
	factor := 0
	for i := range t.ReplicaAssignment {
		a := &t.ReplicaAssignment[i]
		if _, ok := byIndex[a.Partition]; ok {
			return nil, reject(kerr.InvalidReplicaAssignment,
				"Found multiple manual partition assignments for partition %d", a.Partition)
		}
		p, err := d.placeOn(a.Replicas, int(a.Partition), factor)
		if err != nil {
			return nil, err
		}
		byIndex[a.Partition] = p
		factor = len(a.Replicas)
	}
	partitions := make([]Partition, len(byIndex))
	for i := range partitions {
		p, ok := byIndex[int32(i)]
		if !ok {
			return nil, reject(kerr.InvalidReplicaAssignment,
				"partitions should be a consecutive 0-based integer sequence")
		}
		partitions[i] = p
	}
	return partitions, nil
}

// placeOn returns the partition with the given index and manual replica list.
func (d *decider) placeOn(replicas []int32, index, factor int) (Partition, error) {
	if err := d.checkReplicas(replicas, factor); err != nil {
		return Partition{}, err
	}
	if p, ok := d.newPartition(replicas); ok {
		return p, nil
	}
	return Partition{}, reject(kerr.InvalidReplicaAssignment,
		"All brokers specified in the manual partition assignment for partition %d are fenced or "+
			"in controlled shutdown.", index)
}

// checkReplicas validates a manual replica list. A factor of 0 accepts any non-zero length.
func (d *decider) checkReplicas(replicas []int32, factor int) error {
	if len(replicas) == 0 {
		return reject(kerr.InvalidReplicaAssignment,
			"The manual partition assignment includes an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		if d.im.Broker(id) == nil {
			return reject(kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but no such broker is "+
					"registered.", id)
		}
		if d.im.closed(d.im.Broker(id)) {
			return reject(kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but all its log "+
					"directories are cordoned.", id)
		}
		if i > 0 && sorted[i-1] == id {
			return reject(kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if factor > 0 && factor != len(replicas) {
		return reject(kerr.InvalidReplicaAssignment,
			"The manual partition assignment includes a partition with %d replica(s), but this "+
				"is not consistent with previous partitions, which have %d replica(s).",
			len(replicas), factor)
	}
	return nil
}

// newPartition returns a partition on the given brokers. ok is false if none of them is active.
func (d *decider) newPartition(replicas []int32) (p Partition, ok bool) {
	p.Replicas = slices.Clone(replicas)
	p.Directories = make([][16]byte, len(replicas))
	for i, id := range replicas {
		b := d.im.Broker(id)
		p.Directories[i] = d.directoryFor(b)
		if b.active() {
			p.ISR = append(p.ISR, id)
		}
	}
	if len(p.ISR) == 0 {
		return p, false
	}
	p.Leader = p.ISR[0]
	return p, true
}

// placeRoundRobin assigns n partitions, starting at index first, to the brokers in turn. The topic
// id determines the first broker. Only active brokers become leaders. The followers rotate with
// each round, so that all other brokers share the partitions of a lost leader.
func (d *decider) placeRoundRobin(id [16]byte, first, n, factor int) ([]Partition, error) {
	brokers := slices.DeleteFunc(slices.Clone(d.im.brokers), d.im.closed)
	var alive, fenced []*Broker
	for _, b := range brokers {
		if b.active() {
			alive = append(alive, b)
		} else {
			fenced = append(fenced, b)
		}
	}
	if len(alive) == 0 {
		return nil, reject(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): All brokers are currently fenced, or "+
				"have all their log directories cordoned.", factor)
	}
	if factor > len(brokers) {
		return nil, reject(kerr.InvalidReplicationFactor,
			"Unable to replicate the partition %d time(s): The target replication factor of %d "+
				"cannot be reached because only %d broker(s) are registered or some brokers have "+
				"all their log directories cordoned.",
			factor, factor, len(brokers))
	}
	start := int(binary.BigEndian.Uint32(id[:]) & 0xffff)
	managed := d.managed()
	if managed { // the emptiest brokers come first
		counts := d.countReplicas()
		slices.SortStableFunc(alive, func(a, b *Broker) int { return counts[a.ID] - counts[b.ID] })
		start = -first
	}
	partitions := make([]Partition, n)
	order := make([]*Broker, 0, len(brokers))
	replicas := make([]int32, factor)
	racks := newRackSpreader(brokers)
	for i := range partitions {
		turn := start + first + i
		order = append(order[:0], alive[turn%len(alive)])
		for j := range len(alive) - 1 {
			distance := 1 + (turn/len(alive)+j)%(len(alive)-1)
			order = append(order, alive[(turn+distance)%len(alive)])
		}
		for j := range fenced {
			order = append(order, fenced[(turn+j)%len(fenced)])
		}
		if racks != nil {
			racks.spread(order, factor)
		}
		for j := range replicas {
			replicas[j] = order[j].ID
			if managed {
				d.replicasPerBroker[replicas[j]]++
			}
		}
		partitions[i], _ = d.newPartition(replicas)
	}
	return partitions, nil
}

func (d *decider) countReplicas() map[int32]int {
	if d.replicasPerBroker == nil {
		d.replicasPerBroker = map[int32]int{}
		for t := range d.im.Topics() {
			for i := range t.Partitions {
				for _, id := range t.Partitions[i].Replicas {
					d.replicasPerBroker[id]++
				}
			}
		}
	}
	return d.replicasPerBroker
}

// rack returns the broker's rack. As in Kafka, the brokers without one form a rack together.
func (b *Broker) rack() string {
	if b.Rack == nil {
		return ""
	}
	return *b.Rack
}

// A rackSpreader chooses the followers of the partitions of one placement. Its priorities are those
// of Kafka's StripedReplicaPlacer: distinct racks come before active brokers.
type rackSpreader struct {
	follows map[int32]int // number of partitions, by broker
}

// newRackSpreader returns nil if all brokers are in one rack.
func newRackSpreader(brokers []*Broker) *rackSpreader {
	elsewhere := func(b *Broker) bool { return b.rack() != brokers[0].rack() }
	if !slices.ContainsFunc(brokers, elsewhere) {
		return nil
	}
	return &rackSpreader{follows: map[int32]int{}}
}

// spread reorders brokers so that the first factor of them are the replicas of a partition. The
// leader must be first, and the active brokers must precede the others. Each follower is the broker
// with the fewest follower replicas, in the first rack with the fewest replicas.
func (s *rackSpreader) spread(brokers []*Broker, factor int) {
	used := map[string]int{brokers[0].rack(): 1} // replicas by rack
	for i := 1; i < factor; i++ {
		rest := brokers[i:]
		best := 0
		for j, b := range rest {
			rival := rest[best]
			if used[b.rack()] < used[rival.rack()] || b.rack() == rival.rack() &&
				b.active() == rival.active() && s.follows[b.ID] < s.follows[rival.ID] {
				best = j
			}
		}
		chosen := rest[best]
		copy(rest[1:], rest[:best])
		rest[0] = chosen
		used[chosen.rack()]++
		s.follows[chosen.ID]++
	}
}
