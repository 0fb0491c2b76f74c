package sim

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

var forkedPartition = topicPartition{"forked", 0}

// forkVoter lets the only voter lead from old disks while the observer is down, so that both
// histories write with the same leader epochs. The operator then recovers on the observer.
func (m *nemesis) forkVoter() {
	voter := m.node(1)
	observer := m.node(2)
	m.eventually("a topic on both nodes", func() error {
		err := failure(ask[*kmsg.CreateTopicsResponse](m.sim, voter.id, &kmsg.CreateTopicsRequest{
			Version: 7, TimeoutMillis: 1000, Topics: []kmsg.CreateTopicsRequestTopic{{
				Topic: forkedPartition.topic, NumPartitions: -1, ReplicationFactor: -1,
				ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
					{Replicas: []int32{1, 2}},
				},
				Configs: []kmsg.CreateTopicsRequestTopicConfig{
					{Name: "min.insync.replicas", Value: new("1")},
					{Name: "retention.ms", Value: new("-1")},
					{Name: "unclean.leader.election.enable", Value: new("true")},
				},
			}},
		}))
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil // an earlier attempt has succeeded
		}
		return err
	})
	acknowledged := m.writeValues("common")
	old := voter.process.Load().snapshot()
	m.restart(voter, 0)
	sleep(m.ctx, 4*time.Second)
	m.eventually("both nodes serve", m.checkHealthy)
	acknowledged = append(acknowledged, m.writeValues("first")...)
	sleep(m.ctx, 2*time.Second) // the observer stores what it has applied

	m.trace.notef("fault: the only voter leads from old disks")
	released := make(chan struct{})
	stop := ending{downtime: func() { <-released }}
	if oneIn(m.rng, 2) {
		observer.process.Load().terminate(stop) // it leaves the ISR
	} else {
		observer.process.Load().end(stop)
	}
	sleep(m.ctx, upTo(m.rng, 2*time.Second))
	observer.process.Load().end(stop)
	voter.wentBack.Store(true)
	voter.process.Load().end(ending{putBack: old, downtime: m.downFor(time.Second)})
	m.forgetHistory()
	sleep(m.ctx, 8*time.Second)
	acknowledged = append(acknowledged, m.writeValues("second")...)

	observer.recovers.Store(true)
	close(released)
	m.eventually("the replicas agree after the recovery", func() error {
		if observer.recovers.Load() {
			return fmt.Errorf("node %d has not recovered", observer.id)
		}
		if err := m.checkHealthy(); err != nil {
			return err
		}
		dir := path.Join(dataDir, forkedPartition.String())
		one := segmentBytes(voter.process.Load().disk, dir)
		if !bytes.Equal(one, segmentBytes(observer.process.Load().disk, dir)) {
			return fmt.Errorf("the logs of %v differ", forkedPartition)
		}
		return nil
	})
	m.checkKept(acknowledged)
}

// writeValues writes a few records to the forked partition, and returns their values.
func (m *nemesis) writeValues(prefix string) (values []string) {
	for i := range 1 + m.rng.IntN(3) {
		value := fmt.Sprintf("<%s %d>", prefix, i)
		m.eventually("the write of "+value, func() error {
			leader := int(m.partitionState(forkedPartition).Leader)
			if leader <= 0 {
				return fmt.Errorf("%v has no leader", forkedPartition)
			}
			record := protocol.Record{Value: []byte(value)}
			req := produceRequest(forkedPartition, nil, m.now(), record)
			_, err := produceAt(m.ctx, m.operator, leader, req)
			return err
		})
		values = append(values, value)
	}
	return values
}

// checkKept fails the run unless each value would survive a power loss, in a replica or a stray.
func (m *nemesis) checkKept(values []string) {
	var kept [][]byte
	for _, n := range m.nodes() {
		disk := n.process.Load().disk.CrashClone(nil)
		entries, _ := disk.ReadDir(dataDir)
		for _, e := range entries {
			if name := e.Name(); strings.HasPrefix(name, forkedPartition.String()) &&
				!strings.HasSuffix(name, logdir.DeleteSuffix) {
				kept = append(kept, segmentBytes(disk, path.Join(dataDir, name)))
			}
		}
	}
	for _, value := range values {
		has := func(data []byte) bool { return bytes.Contains(data, []byte(value)) }
		if !slices.ContainsFunc(kept, has) {
			m.failf("the record %s is on no disk after the recovery", value)
		}
	}
}

func segmentBytes(disk *vfs.Mem, dir string) (all []byte) {
	for _, name := range segmentFiles(disk, dir) {
		data, _ := vfs.ReadFile(disk, name, 1<<30)
		for _, b := range splitBatches(data) {
			all = append(all, b...)
		}
	}
	return all
}
