package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
	"oncelog/tests/workload"
)

// sourceCluster returns a cluster at the source's addresses, with no node yet.
func (x *takeover) sourceCluster(name string) *sim {
	s := newSim(x.seed, filepath.Join(x.tempDir, name), x.trace)
	s.t = x.t
	s.net = x.net
	s.operator = x.operator
	s.cancel = x.cancel
	s.first = sourceHosts
	s.ctx = x.ctx
	s.configure(x.namedStream("source"))
	// The mirror's affects both clusters. With more at once, duplicates of duplicates multiply.
	s.on["duplicate"] = false
	s.getsDuplicates = x.on["duplicate"]
	if err := os.Mkdir(s.tempDir, 0o700); err != nil {
		panic(err)
	}
	return s
}

func (x *takeover) newSource() {
	s := x.sourceCluster("source")
	s.ctx, x.endSource = context.WithCancel(x.ctx)
	file := filepath.Join(x.tempDir, "source.properties")
	text := "bootstrap.servers=" + strings.Join(s.addresses(), ",")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		panic(err)
	}
	x.idleCleaner = x.on["limits"] && oneIn(x.rng, 2)
	if x.idleCleaner {
		s.settings = append(s.settings, "log.cleaner.enable=false")
	}
	if x.on["renames"] {
		s.settings = append(s.settings, "deleted.topic.retention.ms=3600000")
	}
	x.source = s
	x.settings = append(x.settings, "mirror.source.config="+file,
		fmt.Sprint("default.replication.factor=", x.replicas()),
		// The usual 300 bytes for each round trip of the link are less than the clients write.
		fmt.Sprint("replica.fetch.response.max.bytes=", pick(x.rng, 4000, 10<<20)))
}

func (s *sim) addresses() (list []string) {
	for id := s.first + 1; id <= s.first+s.size; id++ {
		list = append(list, hostAddr(id, brokerPort).String())
	}
	return list
}

func (x *takeover) startSource() bool {
	s := x.source
	if !s.startNodes() {
		return false
	}
	for _, topic := range append(workload.ChainTopics(), keyedTopic, trimmedTopic, erasTopic,
		droppedTopic) {
		create := func() error { return s.createTopic(topic, s.firstBroker()) }
		if !s.eventually("a topic is created", create) {
			return false
		}
	}
	for index := range int32(partitions) { // a copy that is empty may skip without a warning
		if !s.eventually("a record is written", func() error {
			_, err := x.write(x.ctx, topicPartition{trimmedTopic, index}, x.rng)
			return err
		}) {
			return false
		}
	}
	distance := pick(x.rng, 0, 0, 5*time.Millisecond, 40*time.Millisecond)
	if x.on["limits"] { // Over a slow link, the settings are read only once a minute.
		distance = min(distance, 5*time.Millisecond)
	}
	if distance > 5*time.Millisecond { // An attempt at a cutover takes dozens of round trips.
		x.slowLink = true
		x.settings = append(x.settings, "request.timeout.ms=8000")
	}
	x.net.add(rule{matches: onLink, until: time.Now().Add(forever), distance: distance})
	x.pause.Store(int64(time.Second))
	x.chain = workload.StartChain(x.ctx, workload.ChainOptions{
		Brokers: s.addresses(), Seed: x.seed, Writers: 4, Timeout: transactionTimeout,
		Pause: func() time.Duration { return time.Duration(x.pause.Load()) },
		Mixed: x.net.singleMarkers, Client: x.clientFor, Log: x.trace.notef,
	})
	var filling context.Context
	filling, x.filling = context.WithCancel(s.ctx)
	x.running.Go(func() { x.fill(filling) })
	return true
}

// fill writes values and tombstones to the source's compacted topic, and to one that it trims.
func (x *takeover) fill(ctx context.Context) {
	for rng := x.namedStream("keys"); sleep(ctx, upTo(rng, 200*time.Millisecond)); {
		topic := pick(rng, keyedTopic, keyedTopic, trimmedTopic)
		tp := topicPartition{topic, rng.Int32N(partitions)}
		if offset, err := x.write(ctx, tp, rng); err == nil && tp.trimmed() && oneIn(rng, 3) {
			x.running.Go(func() {
				if sleep(ctx, time.Second) { // only a mirror that lags loses records
					_ = x.source.trim(int(partitionOf(x.source.image(), tp).Leader), tp, offset+1)
				}
			})
		}
	}
}

func (x *takeover) write(ctx context.Context, tp topicPartition, rng *rand.Rand) (int64, error) {
	return x.writeRecord(ctx, tp, protocol.Record{
		Key: fmt.Append(nil, rng.IntN(8)), Value: pick(rng, nil, fmt.Append(nil, rng.Int())),
	})
}

func (x *takeover) writeRecord(
	ctx context.Context, tp topicPartition, r protocol.Record,
) (int64, error) {
	p := partitionOf(x.source.image(), tp)
	if p == nil || p.Leader < 0 {
		return 0, kerr.LeaderNotAvailable
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return produceAt(ctx, x.operator, int(p.Leader), produceRequest(tp, nil, x.now(), r))
}

func (x *takeover) repeatDeletions() {
	s := x.source
	for index := range int32(partitions) {
		tp := topicPartition{trimmedTopic, index}
		var offset int64
		s.history.locked(func() { offset = s.history.deleted[tp] })
		if p := partitionOf(s.image(), tp); p.Leader >= 0 {
			_ = s.trim(int(p.Leader), tp, offset)
		}
	}
}

// isolateSource keeps the clients from the source, even a dial that began before they moved.
func (x *takeover) isolateSource(except ...int) {
	x.net.add(rule{
		matches: func(r route) bool {
			return r.dialer >= clientHost && (onSource(r.from) || onSource(r.to)) &&
				!slices.Contains(except, r.dialer)
		},
		stall: true, until: time.Now().Add(forever),
	})
}

// replaceSource sets up the dead source anew: with its addresses and its cluster id, but no data.
func (x *takeover) replaceSource() {
	x.trace.notef("the source returns empty")
	x.isolateSource()
	x.successor = x.sourceCluster("successor")
	x.successor.settings = append(x.successor.settings, "cluster.id="+x.source.image().ClusterID)
	if x.successor.startNodes() {
		sleep(x.ctx, upTo(x.rng, 6*time.Second))
	}
}

// checkStarts fails if the mirror has deleted records that the source was never told to delete.
func (x *takeover) checkStarts() {
	for index := range int32(partitions) {
		tp := topicPartition{trimmedTopic, index}
		if start, deleted := x.views[tp].start, x.source.history.deleted[tp]; start > deleted {
			x.failf("%v starts at %d, beyond the source's deletion at %d", tp, start, deleted)
		}
	}
}
