package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// copyAgain asks a node, or all at once, to discard some replicas and copy them again. That counts
// as a loss of data.
func (m *nemesis) copyAgain(n *node, _ time.Duration) {
	if !m.mayLoseData() {
		return
	}
	all := oneIn(m.rng, 2)
	replicas := somePartitions(m.rng)
	for _, other := range m.brokers() {
		if all || other == n {
			m.net.late.Go(func() { m.alterLogDir(other.id, report.CopyAgain, replicas...) })
		}
	}
	m.faults.extend(time.Second)
	sleep(m.ctx, 20*m.net.latency) // the ISRs must not look full to the next fault
}

// failCreations lets no broker create the replicas of a new topic. Each withdraws its own before it
// learns of the others. After their restarts the last leader has no replica to offer.
func (a *faultScript) failCreations() {
	const topic = "unborn"
	for _, n := range a.brokers() {
		n.disk.only.Store(new("/" + topic + "-"))
		a.failDisk(n, &n.disk.failing, time.Second)
	}
	a.create(a.witness, topic)
	sleep(a.ctx, 2*time.Second)
	a.awaitWhole("replicas that were never created return")
}

// verify runs "oncelog cluster verify --repair", and returns an error if it finds a fault.
func (s *sim) verify(topics ...string) error {
	send := func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if node < 1 {
			node = int32(s.firstBroker())
		}
		return request[kmsg.Response](ctx, s.operator, int(node), req)
	}
	v, err := survey.Verify(s.ctx, survey.ClusterFunc(send),
		survey.VerifyOptions{Topics: topics, Repair: true})
	if err == nil && len(v.Faults) > 0 {
		f := v.Faults[0]
		err = fmt.Errorf("%v: %v %s %s", f.TopicPartition, f.Differences, f.Error, f.RepairError)
	}
	return err
}
