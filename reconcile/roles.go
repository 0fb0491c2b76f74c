package reconcile

import (
	"slices"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/replication"
)

// replicaRoles gives local replicas the role that the metadata assigns to them.
type replicaRoles interface {
	lead(p *partition.Partition, state *cluster.Partition) error
	// resign ends the leadership of p, and follow then starts to copy the new leader.
	resign(p *partition.Partition, state *cluster.Partition) error
	follow(p *partition.Partition, state *cluster.Partition)
	// forget is called before p is deleted.
	forget(p *partition.Partition)
	// reconfigure is called after the settings of the broker or of a topic have changed.
	reconfigure()
}

// singleRoles serves a single node, whose replicas have no peers.
type singleRoles struct{}

func (singleRoles) lead(p *partition.Partition, state *cluster.Partition) error {
	return p.Lead(state.LeaderEpoch, state.Replicas, state.ISR)
}

func (singleRoles) resign(p *partition.Partition, state *cluster.Partition) error {
	p.Resign(state.LeaderEpoch)
	return nil
}

func (singleRoles) follow(*partition.Partition, *cluster.Partition) {}
func (singleRoles) forget(*partition.Partition)                     {}
func (singleRoles) reconfigure()                                    {}

// Replicate makes r give the replicas their roles in a cluster. It must be called before Start.
func (r *Reconciler) Replicate(leaders *replication.Leaders, followers *replication.Followers) {
	r.roles = replicatedRoles{r.nodeID, leaders, followers}
}

// replicatedRoles serves a clustered node.
type replicatedRoles struct {
	nodeID    int32
	leaders   *replication.Leaders
	followers *replication.Followers
}

func (r replicatedRoles) lead(p *partition.Partition, state *cluster.Partition) error {
	r.followers.Stop(p)
	return r.leaders.Lead(p, state)
}

func (r replicatedRoles) resign(p *partition.Partition, state *cluster.Partition) error {
	r.leaders.Resign(p)
	return p.Follow(state.LeaderEpoch)
}

func (r replicatedRoles) follow(p *partition.Partition, state *cluster.Partition) {
	if slices.Contains(state.ISR, r.nodeID) {
		r.followers.Follow(p, state.Leader, state.LeaderEpoch)
	} else {
		r.followers.CatchUp(p, state.Leader, state.LeaderEpoch)
	}
}

func (r replicatedRoles) reconfigure() {
	r.leaders.Reconfigure()
	r.followers.Reconfigure()
}

func (r replicatedRoles) forget(p *partition.Partition) {
	r.followers.Stop(p)
	r.leaders.Resign(p)
}
