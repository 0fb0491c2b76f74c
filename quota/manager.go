package quota

import (
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/network"
)

// Options configure a [Manager]. Only Registerer is optional.
type Options struct {
	Image  func() *cluster.Image // the current metadata
	Config func() *config.Broker // the current configuration

	// IsBroker reports whether the sender of a request may act as a broker.
	IsBroker func(*network.Request) bool

	Registerer prometheus.Registerer
}

// A Manager measures and throttles the clients of one broker.
type Manager struct {
	// Immutable.
	opts     Options
	counters [numKinds]*counters
	metrics  *metrics

	indexing sync.Mutex // lets one caller rebuild rules
	rules    atomic.Pointer[rules]
	accepts  atomic.Pointer[acceptRules]
}

// New returns a manager. It does not call o.Image.
func New(o Options) *Manager {
	m := &Manager{opts: o}
	cfg := o.Config()
	for k := range numKinds {
		prefix := "quota.window."
		if k == mutations {
			prefix = "controller.quota.window."
		}
		millis := cfg.Int(prefix+"size.seconds") * 1000
		samples := min(cfg.Int(prefix+"num"), math.MaxInt64/2/millis) // the product must fit
		m.counters[k] = newCounters(window{samples, millis}, time.Now())
	}
	m.metrics = newMetrics(o.Registerer, m.counters)
	m.rules.Store(new(rules))
	m.accepts.Store(new(acceptRules))
	return m
}

// current returns the rules of the current image, or nil if it has no quotas.
func (m *Manager) current() *rules {
	im := m.opts.Image()
	if !im.HasClientQuotas() {
		return nil
	}
	if r := m.rules.Load(); r.version == im.QuotaVersion() {
		return r
	}
	m.indexing.Lock()
	im = m.opts.Image()
	if m.rules.Load().version != im.QuotaVersion() {
		m.rules.Store(newRules(im.QuotaVersion(), im.ClientQuotas()))
	}
	m.indexing.Unlock()
	return m.rules.Load()
}

// rulesFor returns the rules for the sender of r, or nil if there are none. A peer that has yet to
// log in is exempt, so that it cannot use up the quota of a client id.
func (m *Manager) rulesFor(r *network.Request) *rules {
	rules := m.current()
	if rules == nil || r.Session.InProcess() || r.Session.Principal == "" || m.fromBroker(r) {
		return nil
	}
	return rules
}

// fromBroker reports whether r is traffic between brokers.
func (m *Manager) fromBroker(r *network.Request) bool {
	internal := false
	switch req := r.Body.(type) {
	case *kmsg.FetchRequest:
		internal = req.Version < 15 && req.ReplicaID >= 0 ||
			req.Version >= 15 && req.ReplicaState.ID >= 0
	case *kmsg.AddPartitionsToTxnRequest:
		internal = req.Version >= 4
	case *kmsg.ApiVersionsRequest: // a throttled probe would make this node suspect
		internal = req.NodeID >= 0 && req.ClientSoftwareName == "oncelog"
	case *kmsg.WriteTxnMarkersRequest, *kmsg.EnvelopeRequest, *kmsg.AlterPartitionRequest,
		*kmsg.BrokerRegistrationRequest, *kmsg.BrokerHeartbeatRequest,
		*kmsg.AllocateProducerIDsRequest, *kmsg.AssignReplicasToDirsRequest:
		internal = true
	}
	return internal && m.opts.IsBroker(r)
}

func senderOf(r *network.Request) client {
	_, user, _ := strings.Cut(r.Session.Principal, ":")
	return client{user, r.Header.ClientID}
}

// Handle calls handler, and charges r to its sender's request_percentage and producer_byte_rate.
// The quotas that change what a handler does are [Manager.Fetch] and [Manager.Mutations].
func (m *Manager) Handle(
	r *network.Request, handler func(*network.Request) network.Pending,
) network.Pending {
	rules := m.rulesFor(r)
	if rules == nil {
		return handler(r)
	}
	sender := senderOf(r)
	produce, _ := r.Body.(*kmsg.ProduceRequest)
	pending := handler(r)

	var throttle time.Duration
	cause := requestTime
	now := time.Now()
	if produce == nil || produce.Acks != 0 { // as in Kafka
		percent := 100 * busyTime(r, now).Seconds()
		a := rules.byKind[requestTime].find(sender)
		throttle = m.counters[requestTime].chargeBriefly(a, now, percent)
	}
	if produce != nil {
		a := rules.byKind[produceBytes].find(sender)
		if d := m.counters[produceBytes].charge(a, now, float64(r.Size)); d > throttle {
			cause = produceBytes
			throttle = d
		}
	}
	if throttle == 0 {
		return pending
	}
	return m.throttle(r, pending, cause, throttle)
}

// maxControllerCharge is the most request time that is charged for a request that waits for the
// controller. In Kafka, that wait occupies no thread.
const maxControllerCharge = time.Millisecond

// busyTime returns the time spent to decode and handle r. It excludes the waits of a Pending.
func busyTime(r *network.Request, now time.Time) time.Duration {
	took := now.Sub(r.Received)
	switch kmsg.Key(r.Header.Key) {
	case kmsg.FindCoordinator, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions,
		kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs,
		kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken,
		kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.AlterClientQuotas,
		kmsg.AlterUserSCRAMCredentials, kmsg.UpdateFeatures, kmsg.UnregisterBroker,
		kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.UnregisterController:
		return min(took, maxControllerCharge)
	}
	return took
}

// throttled is a response with a throttle time.
type throttled interface {
	kmsg.ThrottleResponse
	kmsg.SetThrottleResponse
}

// throttle mutes the connection of r, and raises the throttle time of its response to d.
func (m *Manager) throttle(
	r *network.Request, pending network.Pending, cause kind, d time.Duration,
) network.Pending {
	m.metrics.throttled(cause, d)
	r.Mute(d)
	return pending.Then(func(resp kmsg.Response) kmsg.Response {
		if t, ok := resp.(throttled); ok {
			millis, _ := t.Throttle()
			t.SetThrottle(max(millis, int32(d.Milliseconds())))
		}
		return resp
	})
}
