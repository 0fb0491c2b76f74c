package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
)

// Request returns r as a BrokerRegistration request.
func (r Registration) Request() *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID = r.BrokerID
	req.ClusterID = r.ClusterID
	req.IncarnationID = r.Incarnation
	req.Rack = r.Rack
	req.LogDirs = r.LogDirs
	req.PreviousBrokerEpoch = r.PreviousEpoch
	for _, e := range r.Endpoints {
		req.Listeners = append(req.Listeners, kmsg.BrokerRegistrationRequestListener{
			Name: e.Name, Host: e.Host, Port: uint16(e.Port),
			SecurityProtocol: int16(slices.Index(securityProtocols, e.Protocol)),
		})
	}
	for _, f := range slices.Concat(features, []Feature{{KRaftVersion, 0, 1}}) {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max,
		})
	}
	return req
}

// RegisterBroker handles a BrokerRegistration request on a clustered node.
func (c *Controller) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) *kmsg.BrokerRegistrationResponse {
	r, err := parseRegistration(req)
	if err == nil {
		err = c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			if err := c.checkRegistration(d.im, req); err != nil {
				return nil, err
			}
			return d.register(r)
		})
	}
	resp := req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
	if b := c.Image().Broker(r.BrokerID); err == nil && b != nil && b.Incarnation == r.Incarnation {
		resp.BrokerEpoch = b.Epoch
	} else if err == nil {
		err = kerr.DuplicateBrokerRegistration // The registration has been replaced already.
	}
	resp.ErrorCode, _ = codeAndMessage(err)
	return resp
}

func parseRegistration(req *kmsg.BrokerRegistrationRequest) (Registration, error) {
	r := Registration{
		BrokerID: req.BrokerID, ClusterID: req.ClusterID, Incarnation: req.IncarnationID,
		Rack: req.Rack, LogDirs: req.LogDirs, PreviousEpoch: req.PreviousBrokerEpoch,
	}
	for _, l := range req.Listeners {
		if l.SecurityProtocol < 0 || int(l.SecurityProtocol) >= len(securityProtocols) {
			return r, kerr.InvalidRegistration
		}
		r.Endpoints = append(r.Endpoints,
			Endpoint{l.Name, l.Host, int32(l.Port), securityProtocols[l.SecurityProtocol]})
	}
	if req.IsMigratingZkBroker {
		return r, kerr.BrokerIDNotRegistered // as in Kafka 4
	}
	return r, nil
}

// checkRegistration rejects a broker that is not a member of this cluster, uses the id of another
// running process, or fails checkCapabilities.
func (c *Controller) checkRegistration(im *Image, req *kmsg.BrokerRegistrationRequest) error {
	running := c.member.Peer(req.BrokerID).Incarnation
	nodes := c.member.Nodes()
	i := slices.IndexFunc(nodes, func(n quorum.Node) bool { return n.ID == req.BrokerID })
	// A removed node may still answer. A new disk with its id registers once it is in the quorum.
	removed := slices.ContainsFunc(im.intentions.Retired,
		func(r retiredDisk) bool { return r.ID == req.BrokerID })
	switch {
	case req.ClusterID != im.ClusterID:
		return kerr.InconsistentClusterID
	case i < 0 && (running.IsZero() || removed), i >= 0 && im.retired(nodes[i]):
		return kerr.BrokerIDNotRegistered
	case !running.IsZero() && running != req.IncarnationID:
		return kerr.DuplicateBrokerRegistration
	}
	return im.checkCapabilities(req)
}

// checkCapabilities rejects a broker that lacks a feature which the cluster uses, has no log
// directory, or lists one that another broker has.
func (im *Image) checkCapabilities(req *kmsg.BrokerRegistrationRequest) error {
	if len(req.LogDirs) == 0 && req.Version >= 2 {
		return kerr.InvalidRegistration
	}
	taken := map[[16]byte]bool{}
	for _, b := range im.brokers {
		for _, dir := range b.LogDirs {
			taken[dir] = b.ID != req.BrokerID
		}
	}
	for _, dir := range req.LogDirs {
		if taken[dir] {
			return kerr.InvalidRegistration
		}
		taken[dir] = true
	}
	for name, level := range im.features {
		i := slices.IndexFunc(req.Features,
			func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == name })
		if i < 0 {
			return kerr.InvalidRegistration
		}
		if f := req.Features[i]; level < f.MinSupportedVersion || level > f.MaxSupportedVersion {
			return kerr.UnsupportedVersion
		}
	}
	return nil
}

// AllocateProducerIDBlock handles an AllocateProducerIds request.
func (c *Controller) AllocateProducerIDBlock(
	ctx context.Context, req *kmsg.AllocateProducerIDsRequest,
) *kmsg.AllocateProducerIDsResponse {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	var err error
	resp.ProducerIDStart, resp.ProducerIDLen, err =
		c.AllocateProducerIDs(ctx, req.BrokerID, req.BrokerEpoch)
	resp.ErrorCode, _ = codeAndMessage(err)
	return resp
}

// AssignReplicasToDirs handles an AssignReplicasToDirs request.
func (c *Controller) AssignReplicasToDirs(
	ctx context.Context, req *kmsg.AssignReplicasToDirsRequest,
) *kmsg.AssignReplicasToDirsResponse {
	decide := func(d *decider) (*kmsg.AssignReplicasToDirsResponse, []record) {
		return d.assignReplicasToDirs(req)
	}
	resp, err := proposeResult(ctx, c, decide)
	if err != nil {
		resp = req.ResponseKind().(*kmsg.AssignReplicasToDirsResponse)
		resp.ErrorCode, _ = codeAndMessage(err)
	}
	return resp
}

func (d *decider) assignReplicasToDirs(
	req *kmsg.AssignReplicasToDirsRequest,
) (*kmsg.AssignReplicasToDirsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.AssignReplicasToDirsResponse)
	if b := d.im.Broker(req.BrokerID); b == nil || b.Epoch != req.BrokerEpoch {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return resp, nil
	}
	var placements []Placement
	for _, dir := range req.Directories {
		rd := kmsg.AssignReplicasToDirsResponseDirectory{ID: dir.ID}
		for _, t := range dir.Topics {
			rt := kmsg.AssignReplicasToDirsResponseDirectoryTopic{TopicID: t.TopicID}
			for _, p := range t.Partitions {
				code, _ := codeAndMessage(d.im.checkReplica(t.TopicID, p.Partition, req.BrokerID))
				if code == 0 {
					placements = append(placements, Placement{t.TopicID, p.Partition, dir.ID})
				}
				rt.Partitions = append(rt.Partitions,
					kmsg.AssignReplicasToDirsResponseDirectoryTopicPartition{
						Partition: p.Partition, ErrorCode: code,
					})
			}
			rd.Topics = append(rd.Topics, rt)
		}
		resp.Directories = append(resp.Directories, rd)
	}
	return resp, d.assignDirectories(req.BrokerID, placements)
}

// checkReplica returns an error unless a broker has a replica of the partition.
func (im *Image) checkReplica(topicID [16]byte, index, brokerID int32) error {
	switch t := im.TopicByID(topicID); {
	case t == nil:
		return kerr.UnknownTopicID
	case index < 0 || int(index) >= len(t.Partitions):
		return kerr.UnknownTopicOrPartition
	case !slices.Contains(t.Partitions[index].Replicas, brokerID):
		return kerr.NotLeaderForPartition
	}
	return nil
}
