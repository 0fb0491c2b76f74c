package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/protocol"
)

func brokerName(id int32) string { return strconv.Itoa(int(id)) }

// format returns the initial records of a new cluster, or nil if the cluster is already formatted.
// As in Kafka, min.insync.replicas becomes a cluster-wide dynamic config, which overrides each
// node's static setting from then on (KIP-966).
func (d *decider) format(clusterID string) []record {
	if d.im.ClusterID != "" {
		return nil
	}
	records := []record{clusterRecord{clusterID}}
	for _, f := range features {
		records = append(records, featureRecord{f.Name, f.Max})
	}
	if !d.clustered && d.static.QuorumState().Initial == config.Standalone {
		records = append(records, featureRecord{KRaftVersion, 1})
	}
	value, _ := d.static.Value(minInsyncReplicas)
	return append(records, configRecord{
		kmsg.ConfigResourceTypeBroker, "", minInsyncReplicas, &value,
	})
}

// Registration describes a starting broker.
type Registration struct {
	BrokerID    int32
	ClusterID   string
	Incarnation [16]byte // unique to each start of the process
	Endpoints   []Endpoint
	Rack        *string
	LogDirs     [][16]byte // directory ids

	// PreviousEpoch is that of the last process, or at most 0 if records may have been lost since.
	// It is EpochAfterLoss if the broker has evidence of that.
	PreviousEpoch int64
}

// EpochAfterLoss is the previous epoch of a broker that has found records missing. To Kafka and to
// earlier releases it means an unclean stop, like any unknown epoch.
const EpochAfterLoss = -2

// Register registers a broker and raises the leader epoch of each partition that it leads.
// Registering the same Incarnation again has no effect.
func (c *Controller) Register(ctx context.Context, r Registration) (brokerEpoch int64, err error) {
	err = c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.register(r)
	})
	if err != nil {
		return 0, err
	}
	return c.Image().Broker(r.BrokerID).Epoch, nil
}

// register returns the records that register a broker, or none if this incarnation is already
// registered. A broker of a cluster starts fenced, and a single node continues to lead.
func (d *decider) register(r Registration) ([]record, error) {
	if d.im.ClusterID != "" && r.ClusterID != d.im.ClusterID {
		return nil, reject(kerr.InconsistentClusterID,
			"Expected cluster ID %s, but got cluster ID %s", d.im.ClusterID, r.ClusterID)
	}
	old := d.im.Broker(r.BrokerID)
	if old != nil && old.Incarnation == r.Incarnation {
		return nil, nil
	}
	b := Broker{
		ID: r.BrokerID, Epoch: d.index, Incarnation: r.Incarnation, Endpoints: r.Endpoints,
		Rack: r.Rack, Fenced: d.clustered, LogDirs: r.LogDirs,
	}
	if old != nil {
		b.Cordoned = old.Cordoned
	}
	records := append(d.format(r.ClusterID), brokerRecord{broker: b})
	if d.clustered {
		return append(records, d.rejoin(&b, r.PreviousEpoch)...), nil
	}
	if old != nil {
		records = append(records, restartRecord{b.ID})
		records = append(records, d.electorWith(b.ID, &b).adapt(b.ID, lostNothing)...)
	}
	if d.im.ClusterID != "" {
		records = append(records, d.enableFeatures(nil)...)
	}
	return records, nil
}

// Unregister handles an UnregisterBroker request.
func (c *Controller) Unregister(
	ctx context.Context, req *kmsg.UnregisterBrokerRequest,
) *kmsg.UnregisterBrokerResponse {
	check := func(d *decider) ([]record, error) {
		if protocol.IsForced(req) {
			return nil, nil
		}
		return nil, d.im.checkLastCopies(req.BrokerID)
	}
	wasVoter := false
	err := c.proposeOrReject(ctx, check)
	if err == nil {
		wasVoter, err = c.voting.forget(ctx, req.BrokerID)
	}
	if err == nil {
		err = c.withdrawForgotten(ctx, req.BrokerID)
	}
	if err == nil {
		err = c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
			if _, err := check(d); err != nil {
				return nil, err
			}
			if wasVoter && d.im.Broker(req.BrokerID) == nil {
				return nil, nil // The broker has never registered.
			}
			return d.unregister(req.BrokerID)
		})
	}
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	resp.ErrorMessage = new("")
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	}
	return resp
}

// unregister returns the records that remove a broker. It rejects a running broker, which cannot
// serve clients without its registration. In a cluster, the broker's data counts as lost.
func (d *decider) unregister(brokerID int32) ([]record, error) {
	b := d.im.Broker(brokerID)
	lost := lostNothing
	switch {
	case b == nil:
		return nil, reject(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered",
			brokerID)
	case !d.clustered && brokerID == d.nodeID, d.clustered && !b.Fenced:
		return nil, errRunning(brokerID)
	case d.clustered:
		lost = lostAll
	}
	records := d.electorWith(brokerID, nil).adapt(brokerID, lost)
	return append(records, removeBrokerRecord{brokerID, b.Epoch}), nil
}

// checkLastCopies returns a rejection if a fenced broker may have the only complete copy of a
// partition.
func (im *Image) checkLastCopies(brokerID int32) error {
	if b := im.Broker(brokerID); b == nil || !b.Fenced {
		return nil
	}
	if names := im.lastCopies(brokerID); len(names) > 0 {
		return reject(kerr.InvalidRequest, "Broker ID %d has the only complete copy of %s. "+
			`Start it and move its replicas, go on with the other copies after "oncelog cluster `+
			`elect", or give them up with "oncelog cluster replace %[1]d --force".`,
			brokerID, prose.Abridge(names))
	}
	return nil
}

// CheckLogDirs returns an error if a broker is about to register without any of its former log
// directories, which have the only complete copy of a partition. It would lead that with an empty
// log, although the cause may be a missing mount.
func (im *Image) CheckLogDirs(brokerID int32, dirs [][16]byte) error {
	_, kept := im.compareDirectories(&Broker{ID: brokerID, LogDirs: dirs})
	if kept || im.Broker(brokerID) == nil {
		return nil
	}
	if names := im.lastCopies(brokerID); len(names) > 0 {
		return fmt.Errorf("node %d has lost the disk with the only complete copy of %s: bring "+
			`that back, or give up the records with "oncelog cluster replace %[1]d --force"`,
			brokerID, prose.Abridge(names))
	}
	return nil
}

func (e Endpoint) address() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// holders returns the eligible replicas, which have every committed record, or else the last known
// ones, which may. Without those, any replica may.
func (p *Partition) holders() []int32 {
	if eligible := union(p.ISR, p.ELR); len(eligible) > 0 {
		return eligible
	}
	return p.LastKnownELR
}

// lastCopies returns the partitions of which no other broker is known to have a complete copy.
func (im *Image) lastCopies(brokerID int32) (names []string) {
	for t := range im.Topics() {
		for i, p := range t.Partitions {
			if slices.Contains(p.Replicas, brokerID) && len(without(p.holders(), brokerID)) == 0 {
				names = append(names, fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	slices.Sort(names)
	return names
}

func errRunning(brokerID int32) error {
	return reject(kerr.InvalidRequest, "Broker ID %d is running", brokerID)
}
