package cluster

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/protocol"
)

// decider validates requests against one image. Its methods return a response and the records that
// implement the request, and never modify the image. The response is valid once the records are
// committed. A decider is owned by one goroutine.
type decider struct {
	im     *Image
	static *config.Broker // this node's settings, without dynamic configs
	nodeID int32          // the node that received the request
	newID  func() [16]byte

	clustered bool  // the node is a member of a cluster
	index     int64 // raft index of the entry that is being decided; 0 means im.Index+1

	now time.Time
	// inheritedProducerID is the next producer id as this controller found it when it was elected.
	inheritedProducerID int64

	sessions *sessions // nil on a single node
	suspects []quorum.Suspect
	outdated []int32 // the running nodes whose release is below quorum.Level
	// brokerVoters are the brokers that exist even if they have not registered.
	brokerVoters []int32

	// Only a member of a cluster has these.
	members func() []quorum.Node
	running func(id int32) bool
	below   func(level int16) []int32 // the running nodes whose release is below a level
	// runningBroker is like running, for a process that has a broker.
	runningBroker func(id int32) bool

	mutations   func(partitions int) error           // see Controller.Metered; may be nil
	checkConfig func(*config.Broker, []string) error // see Options.CheckConfig; may be nil

	defaults          []kmsg.CreateTopicsResponseTopicConfig // cached result of topicDefaults
	replicasPerDir    map[[16]byte]int                       // computed on first use
	replicasPerBroker map[int32]int                          // likewise
}

// broker returns this node's settings with the image's dynamic configs applied.
func (d *decider) broker() *config.Broker { return d.im.BrokerConfig(d.static, d.nodeID) }

func (d *decider) numPartitions() int32 { return int32(d.static.Int("num.partitions")) }

// replicationFactor returns the default. Unlike in Kafka, three brokers imply three replicas.
func (d *decider) replicationFactor() int16 {
	const key = "default.replication.factor"
	switch {
	case d.static.IsSet(key) || d.sessions == nil:
		return int16(d.static.Int(key))
	case d.managed() && d.broker().Int(balancerFactor) > 1:
		open := slices.DeleteFunc(slices.Clone(d.im.brokers), d.im.closed)
		return int16(max(1, min(d.broker().Int(balancerFactor), int64(len(open)))))
	case max(len(d.im.Brokers()), len(d.brokerVoters)) >= safeFactor:
		return safeFactor
	}
	return 1
}

func newTopicID() [16]byte { return protocol.NewUUID() }
