package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"oncelog/cluster/quorum"
)

// Lost entries may have handed out producer ids and epochs, which are in the logs of the survivors
// and in clients. A recovery skips more of them than a cluster uses between two repairs.
const (
	skippedProducerIDs = 1 << 36
	skippedEpochs      = 1 << 16
)

// A Recovery is what [Recover] does to a cluster whose majority is gone.
type Recovery struct {
	Node  int32  `json:"node"`  // becomes the only voter
	Index uint64 `json:"index"` // later changes of the metadata are lost

	Lost      []int32 `json:"lostNodes"`        // the voters that do not answer
	Survivors []int32 `json:"runningNodes"`     // besides Node
	Awaited   []int32 `json:"awaitedNodes"`     // silent, and still members
	Managed   bool    `json:"managed"`          // the balancer restores the replicas
	Shrunk    int     `json:"shrunkPartitions"` // lose a replica

	// Gone has the partitions without a surviving replica, and Behind those whose surviving
	// replicas were not known to have every committed record.
	Gone   []string `json:"gonePartitions"`
	Behind []string `json:"behindPartitions"`
}

// Recover makes a stopped member the only voter of its cluster, unless the others can do without
// that or one of them has newer metadata. It changes nothing unless confirm returns nil.
func Recover(ctx context.Context, o Options, confirm func(*Recovery) error) (err error) {
	stores, err := o.open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	machine := newFSM()
	s, err := quorum.ReadStopped(quorum.Options{
		NodeID: o.NodeID, Voters: o.Config.Voters(), Machine: machine, Membership: o.Membership,
		Log: stores.Log, Stable: stores.Stable, Snapshots: stores.Snapshots,
	})
	err = errors.Join(err, machine.Err())
	if err != nil {
		return fmt.Errorf("metadata in %s: %w", o.Dir, err)
	}
	im := machine.publisher.image.Load()
	r := &Recovery{
		Node: o.NodeID, Index: s.End.Index,
		Managed:   im.BrokerConfig(o.Config, o.NodeID).Bool(balancerEnable),
		Survivors: []int32{}, Awaited: []int32{}, Gone: []string{}, Behind: []string{},
	}
	if o.Membership.Address == "" {
		return errors.New("this node has no controller listener: run this on a controller, or " +
			"give this node that role first")
	}
	if err := r.askOthers(ctx, s, im, o.Membership.Probe); err != nil {
		return err
	}
	records := r.plan(im, s.Nodes)
	if err := confirm(r); err != nil {
		return err
	}
	im, err = emptyImage().replay(0, records)
	if err != nil {
		return err
	}
	return s.Recover(r.Lost, func(index uint64) []byte {
		im.Index = int64(index)
		return encodeSnapshot(im)
	})
}

// askOthers sorts the other nodes into the lists of r.
func (r *Recovery) askOthers(
	ctx context.Context, s *quorum.Stopped, im *Image, probe func(context.Context, string) error,
) error {
	type answer struct {
		end    quorum.Position
		leader int32
		err    error
	}
	answers := make([]answer, len(s.Nodes))
	var asking sync.WaitGroup
	for i, n := range s.Nodes {
		a := &answers[i]
		b := im.Broker(n.ID)
		*a = (answer{leader: -1})
		switch {
		case n.ID == r.Node:
		case n.Address != "":
			asking.Go(func() { a.end, a.leader, a.err = s.Ask(ctx, n) })
		case b != nil && len(b.Endpoints) > 0: // it can only show that it runs
			e := b.Endpoints[0]
			asking.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, stepTimeout)
				defer cancel()
				a.err = probe(ctx, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
			})
		default:
			a.err = net.ErrClosed
		}
	}
	asking.Wait()
	voters := 0
	best := r.Node
	end := s.End
	for i, n := range s.Nodes {
		if n.Voter {
			voters++
		}
		switch a := answers[i]; {
		case n.ID == r.Node:
		case quorum.IsRefusal(a.err):
			return fmt.Errorf("node %d runs, and refuses this one: %w", n.ID, a.err)
		case a.leader >= 0:
			return fmt.Errorf("the cluster needs no recovery, because node %d is its controller: "+
				"start this node", a.leader)
		case a.err != nil && n.Voter:
			r.Lost = append(r.Lost, n.ID)
		case a.err != nil:
			r.Awaited = append(r.Awaited, n.ID)
		default:
			r.Survivors = append(r.Survivors, n.ID)
			if a.end.After(end) {
				best = n.ID
				end = a.end
			}
		}
	}
	if voters-len(r.Lost) > voters/2 {
		return fmt.Errorf("the cluster needs no recovery, because %d of its %d voters are left: "+
			"start this node", voters-len(r.Lost), voters)
	}
	if best != r.Node {
		return fmt.Errorf("node %d has newer metadata, up to entry %d: start this node, stop that "+
			"one, and run this there", best, end.Index)
	}
	return ctx.Err()
}

// plan completes r, and returns the records of the recovered metadata.
func (r *Recovery) plan(im *Image, nodes []quorum.Node) (records []record) {
	in := im.intentions
	for _, n := range nodes {
		if slices.Contains(r.Lost, n.ID) {
			in = in.retire(n.ID, n.Directory())
		}
	}
	for _, rec := range im.records() {
		switch rec := rec.(type) {
		case brokerRecord:
			rec.broker.Fenced = true
			if !slices.Contains(r.Lost, rec.broker.ID) {
				records = append(records, rec)
			}
		case topicRecord:
			rec.partitions = slices.Clone(rec.partitions)
			for i := range rec.partitions {
				r.planPartition(&rec.partitions[i], fmt.Sprintf("%s-%d", rec.name, i))
			}
			records = append(records, rec)
		default:
			records = append(records, rec)
		}
	}
	if im.usesBucket() {
		records = append(records, im.afterBreak(time.Now()))
	}
	level := levelRecord{max(im.level, quorum.ManagedLevel)}
	return append(records, level, featureRecord{KRaftVersion, 1}, in,
		producerIDsRecord{-1, -1, im.nextProducerID + skippedProducerIDs})
}

// planPartition leaves p with its surviving replicas, so that it takes writes again. Its ISR may be
// out of date, so the longest log is elected; see longestlog.go.
func (r *Recovery) planPartition(p *Partition, name string) {
	replicas := except(p.Replicas, r.Lost)
	switch {
	case len(replicas) == 0:
		r.Gone = append(r.Gone, name)
		replicas = p.Replicas
	case len(except(union(p.ISR, p.ELR), r.Lost)) == 0:
		r.Behind = append(r.Behind, name)
	}
	if len(replicas) < len(p.Replicas) {
		r.Shrunk++
	}
	*p = Partition{
		Leader: noLeader, Replicas: replicas, Directories: p.settledOn(replicas).directories,
		LeaderEpoch:    p.LeaderEpoch + skippedEpochs,
		PartitionEpoch: p.PartitionEpoch + skippedEpochs,
	}
}
