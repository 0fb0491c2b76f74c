package shareapi

import (
	"context"
	"errors"
	"slices"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/security"
	"oncelog/server/internal/handler"
	"oncelog/sharepartition"
)

// maxMemberID is the length of the longest member id, in UTF-16 units.
const maxMemberID = 36

// A Delivery serves the APIs with which members fetch and acknowledge records.
type Delivery struct {
	*handler.Node
	Replicas *partition.LogDirs
	Host     *sharepartition.Host
	Groups   *Configs
	// Sent counts the record bytes of a topic that leave in a response.
	Sent func(topic string, bytes int)
}

// An exchange is the state that ShareFetch and ShareAcknowledge have in common. Only one goroutine
// at a time uses it.
type exchange struct {
	d        *Delivery
	request  *network.Request
	session  *sharepartition.Session
	settings sharepartition.Settings

	entries []entry
	index   map[sharepartition.TopicPartition]int // into entries; nil while they are few

	// The last topic that was authorized, and the result.
	topic  *cluster.Topic
	denied bool
}

// An entry is one partition of a request or of its session.
type entry struct {
	sharepartition.TopicPartition
	topic string // "" if the id is unknown

	acks    []sharepartition.Acknowledgement
	receipt sharepartition.Receipt
	ackErr  error

	slot     *sharepartition.Slot // nil if the request does not fetch it
	share    *sharepartition.Partition
	records  sharepartition.Records
	fetchErr error
}

// fewEntries is the number of entries up to which a search is faster than a map.
const fewEntries = 16

// entry returns the position of a partition's entry, which it adds if necessary.
func (x *exchange) entry(tp sharepartition.TopicPartition) int {
	if x.index == nil && len(x.entries) > fewEntries {
		x.index = make(map[sharepartition.TopicPartition]int)
		for i := range x.entries {
			x.index[x.entries[i].TopicPartition] = i
		}
	}
	if x.index == nil {
		for i := range x.entries {
			if x.entries[i].TopicPartition == tp {
				return i
			}
		}
	} else if i, ok := x.index[tp]; ok {
		return i
	} else {
		x.index[tp] = len(x.entries)
	}
	x.entries = append(x.entries, entry{TopicPartition: tp})
	return len(x.entries) - 1
}

// checkSender returns the error for a request that cannot have a session.
func (d *Delivery) checkSender(group, member *string) error {
	switch {
	case d.Image().Features()[cluster.ShareVersion] < 1:
		d.Host.EndSessions()
		return kerr.UnsupportedVersion
	case group == nil, member == nil, *member == "",
		len(*member) > maxMemberID && len(utf16.Encode([]rune(*member))) > maxMemberID:
		return kerr.InvalidRequest
	}
	return nil
}

// resolve returns the local replica of an entry, if the client may perform op on its topic.
func (x *exchange) resolve(e *entry, op kmsg.ACLOperation) (*partition.Partition, error) {
	if x.topic == nil || x.topic.ID != e.TopicID {
		x.topic = x.d.Image().TopicByID(e.TopicID)
		if x.topic == nil {
			return nil, kerr.UnknownTopicID
		}
		x.denied = !x.d.Authorized(x.request, op,
			security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: x.topic.Name})
	}
	if x.denied {
		return nil, kerr.TopicAuthorizationFailed
	}
	e.topic = x.topic.Name
	replica := x.d.Replicas.GetByID(e.TopicID, e.Index)
	if replica != nil && !x.d.Withdrawn(e.topic, e.Index) {
		return replica, nil
	}
	return nil, x.d.NoReplicaError(e.topic, e.Index)
}

// acknowledge applies the acknowledgements of an entry. It reports whether they have to be awaited.
func (x *exchange) acknowledge(e *entry, renewals bool) (pending bool) {
	if !sharepartition.WellFormed(e.acks, renewals) {
		e.ackErr = kerr.InvalidRequest
		return false
	}
	replica, err := x.resolve(e, kmsg.ACLOperationRead)
	e.ackErr = err
	if err == nil && len(e.acks) > 0 {
		e.receipt = x.session.Acknowledge(replica, e.acks, &x.settings)
	}
	return e.receipt.Pending()
}

// awaitReceipts blocks until all acknowledgements have an outcome.
func (x *exchange) awaitReceipts(ctx context.Context) {
	for i := range x.entries {
		if e := &x.entries[i]; e.ackErr == nil {
			e.ackErr = e.receipt.Wait(ctx)
		}
	}
}

// An outcome is an error in the form of a response.
type outcome struct {
	code    int16
	message *string
}

func (x *exchange) outcome(e *entry, err error) outcome {
	if err == nil {
		return outcome{}
	}
	code := x.d.CodeOf(err, "topic", e.topic, "partition", e.Index)
	return outcome{code, handler.ErrorMessage(err)}
}

// endpoints are the addresses of the leaders that a response names (KIP-951).
type endpoints []kmsg.ShareFetchResponseNodeEndpoint

// hint returns the current leader of an entry that has failed because of stale metadata, and adds
// its address to list. For other entries it returns zeros, as Kafka does.
func (x *exchange) hint(e *entry, list *endpoints) (leader, epoch int32) {
	if !errors.Is(e.ackErr, kerr.NotLeaderForPartition) &&
		!errors.Is(e.fetchErr, kerr.NotLeaderForPartition) {
		return 0, 0
	}
	leader, epoch = x.d.LeaderOf(e.topic, e.Index)
	host, port, rack, ok := x.d.LeaderEndpoint(x.request, leader)
	listed := func(n kmsg.ShareFetchResponseNodeEndpoint) bool { return n.NodeID == leader }
	if ok && !slices.ContainsFunc(*list, listed) {
		*list = append(*list,
			kmsg.ShareFetchResponseNodeEndpoint{NodeID: leader, Host: host, Port: port, Rack: rack})
	}
	return leader, epoch
}
