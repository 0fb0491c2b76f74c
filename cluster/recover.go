package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
)

// Lost entries may have handed out epochs, which are in the logs of the survivors and in clients. A
// recovery skips more of them than a cluster uses between two repairs. Producer ids need no such
// step; see producerids.go.
const skippedEpochs = 1 << 16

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

	// Reasons says why each node of Lost and Awaited counts as silent.
	Reasons []Silence `json:"silentNodes"`
	// Overruled are the survivors with another history, whose changes of the metadata are lost.
	Overruled []int32 `json:"overruledNodes"`
	// Drill means that Lost has all other nodes, and that none of them is asked or told.
	Drill bool `json:"drill"`

	log raft.LogStore
}

// A Silence is the evidence that a node does not run.
type Silence struct {
	Node   int32  `json:"node"`
	Reason string `json:"reason"`
}

// Recover makes a stopped member the only voter of its cluster, unless the others can do without
// that, one of them has newer metadata, or one that does not answer as a member may be running. It
// changes nothing unless confirm returns nil.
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
		Node: o.NodeID, Index: s.End.Index, log: stores.Log,
		Managed:   im.BrokerConfig(o.Config, o.NodeID).Bool(balancerEnable),
		Survivors: []int32{}, Awaited: []int32{}, Gone: []string{}, Behind: []string{},
		Lost: []int32{}, Reasons: []Silence{}, Overruled: []int32{},
	}
	if o.Membership.Address == "" {
		return errors.New("this node has no controller listener: run this on a controller, or " +
			"give this node that role first")
	}
	if err := r.survey(ctx, s, im, &o); err != nil {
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
	if o.Recovery.Origin == Drill {
		s.Isolate()
	}
	return s.Recover(r.Lost, func(index uint64) []byte {
		im.Index = int64(index)
		return encodeSnapshot(im)
	})
}

// RecoveryOptions hold what only the operator knows.
type RecoveryOptions struct {
	Lost   []int32 // nodes to give up even if their addresses are not silent
	Origin Origin
}

// An Origin says what the directory of a recovery is, if it has another address than before.
type Origin int

// The origins.
const (
	InPlace Origin = iota // the node has the same address
	// This node is the cluster's future, so the lost nodes must stop if they return.
	Moved
	Drill // this node is a copy, which must leave every other node alone
)

// survey puts the other nodes into the lists of r, or returns why the recovery must not go on.
func (r *Recovery) survey(ctx context.Context, s *quorum.Stopped, im *Image, o *Options) error {
	if o.Recovery.Origin == Drill {
		if err := checkNewDrill(s, im, o); err != nil {
			return err
		}
		r.Drill = true
		for _, n := range s.Nodes {
			if n.ID != o.NodeID {
				r.Lost = append(r.Lost, n.ID)
			}
		}
		return nil
	}
	witnesses := askOthers(ctx, s, im, o)
	self := applicant{end: s.End, stuck: s.Stuck(), wentBack: s.WentBack()}
	self.voter = slices.ContainsFunc(s.Nodes,
		func(n quorum.Node) bool { return n.ID == o.NodeID && n.Voter })
	err := cmp.Or(ctx.Err(), checkNeed(self, witnesses), r.sort(witnesses, o.Recovery.Lost))
	if err != nil {
		return err
	}
	if former := s.FormerAddress(); former != "" && o.Recovery.Origin != Moved {
		return fmt.Errorf("this node has last run at %s: pass --drill if this is a copy that must "+
			"leave its cluster alone, or --moved if it takes that cluster's place",
			prose.Visible(former))
	}
	// A node that has made this one stop for its history need not run now.
	if id := s.ForkedWith(); id >= 0 && !slices.Contains(r.Lost, id) {
		r.Overruled = union(r.Overruled, []int32{id})
	}
	return nil
}

// plan completes r, and returns the records of the recovered metadata.
func (r *Recovery) plan(im *Image, nodes []quorum.Node) (records []record) {
	in := im.intentions
	if r.Drill {
		in.Drill = im.afterDrill()
	}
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
		case *Security:
			next := *rec
			next.Version += skippedEpochs // A survivor may have cached a later version.
			if r.Drill {
				next.Branch = fmt.Sprint(next.Version)
			}
			records = append(records, &next)
			records = append(records, next.withdraw(r.Lost...)...)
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
		records = append(records, im.afterTakeover(time.Now()))
	}
	level := levelRecord{max(im.level, quorum.ManagedLevel)}
	return append(records, level, featureRecord{KRaftVersion, 1}, in)
}

// planPartition leaves p with its surviving replicas, so that it takes writes again. Its ISR may be
// out of date, so the longest log is elected; see longestlog.go.
func (r *Recovery) planPartition(p *Partition, name string) {
	replicas := except(p.Replicas, r.Lost)
	// Two histories may have used the same leader epoch, so their logs can be neither compared nor
	// mixed; see contested.go.
	kept := except(replicas, r.Overruled)
	if len(kept) == 0 {
		kept = replicas
	}
	overruled := except(replicas, kept)
	complete := except(union(p.ISR, p.ELR), r.Lost)
	withdrawn := OverruledDirectory
	if len(except(complete, overruled)) == 0 {
		withdrawn = ContestedDirectory
	}
	switch {
	case len(replicas) == 0:
		r.Gone = append(r.Gone, name)
		replicas = p.Replicas
	case len(except(complete, overruled)) == 0:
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
	for _, id := range overruled {
		p.setDirectory(id, withdrawn)
	}
	// An earlier recovery may have overruled all replicas that are left.
	if len(filter(replicas, p.Overruled)) == len(replicas) {
		p.Directories = nil
	}
}

// RecoveredSince reports whether [Recover] has replaced the metadata since the image old.
func (im *Image) RecoveredSince(old *Image) bool {
	return im.Index-old.Index >= quorum.SkippedIndexes/2
}
