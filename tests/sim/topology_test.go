package sim

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/bucket"
	"oncelog/internal/vfs"
	"oncelog/protocol"
	"oncelog/topology"
	"oncelog/topology/flow"
)

const (
	numbersTopic = "numbers"
	sumsTopic    = "app-sums"
)

// A summer runs a topology that adds up the numbers of each key.
type summer struct {
	*nemesis
	onDisk bool
	// relayed means that the numbers pass through a bundled stream. A power failure can tear a
	// transaction over two topics that are not synced, so there is none.
	relayed bool
	// syncedInput means that only the lane log can lose records in a power failure. Otherwise the
	// lane may stop because the input has.
	syncedInput, lostPower bool

	stop func()     // of the current process
	done chan error // with the result of its Run; capacity 1
}

func (m *nemesis) runTopology() {
	s := &summer{nemesis: m, onDisk: oneIn(m.rng, 3), syncedInput: !oneIn(m.rng, 4),
		relayed: oneIn(m.rng, 3), stop: func() {}}
	defer func() { s.stop() }()
	m.eventually("the input exists", func() error {
		_, err := m.create(1, numbersTopic, "flush.messages="+map[bool]string{
			true: "1", false: "1000000",
		}[s.syncedInput])
		return err
	})
	s.start("a")
	for round := 0; s.work() && round < 3; round++ {
		goBack := s.mark()
		if !s.work() {
			return
		}
		// The directory a now has a table that the log is about to lose.
		if oneIn(m.rng, 2) {
			s.stop()
			goBack()
			s.start(pick(m.rng, "", "b"))
			for range 2 {
				if !s.work() {
					return
				}
			}
			s.start("a")
			continue
		}
		s.add() // the lane may be in a transaction
		sleep(m.ctx, upTo(m.rng, 20*time.Millisecond))
		goBack()
	}
}

// mark returns the function that takes the node back to about this moment.
func (s *summer) mark() (goBack func()) {
	how := ending{downtime: s.downFor(upTo(s.rng, time.Second))}
	n := s.node(1)
	switch {
	case s.bucket != nil && !oneIn(s.rng, 3):
		how.putBack = s.restoreNextBackup()
	case s.relayed || oneIn(s.rng, 2):
		how.putBack = n.process.Load().snapshot()
	default:
		s.restart(n, 0) // which syncs everything
		s.eventually("the node is back", s.checkHealthy)
		how.powerLoss = true
	}
	return func() {
		s.trace.notef("fault: the node goes back")
		s.lostPower = s.lostPower || how.powerLoss
		s.node(1).wentBack.Store(true)
		s.node(1).process.Load().end(how)
		s.forgetHistory()
		s.eventually("the node is back", s.checkHealthy)
	}
}

// restoreNextBackup returns the disks of a node that is restored from it.
func (s *summer) restoreNextBackup() *remains {
	began := time.Now()
	s.add()
	s.eventually("a backup is written", func() error {
		if !s.image().Bucket().Written.After(began) {
			return fmt.Errorf("the last is from %v", s.image().Bucket().Written)
		}
		return nil
	})
	disks := &remains{disk: vfs.NewMem(), raftDir: s.newRaftDir()}
	store := s.bucket.store()
	history := bucket.History(s.image().Bucket().History)
	b, err := bucket.Selection{History: history.Name()}.Find(s.ctx, store)
	if err == nil {
		_, err = bucket.Restore(s.ctx, bucket.RestoreOptions{
			Config: s.node(1).config.Load(), MetadataDir: disks.raftDir, FS: disks.disk,
			Store:  store,
			Backup: b,
		})
	}
	if err != nil && s.ctx.Err() == nil {
		s.failf("the restore: %v", err)
	}
	return disks
}

// start replaces the process. dir names its directory, if it has one.
func (s *summer) start(dir string) {
	s.stop()
	client := &worker{workloads: &workloads{sim: s.sim}, rng: s.rng, stack: s.operator}
	o := topology.Options{
		Brokers: client.seeds(), Client: []kgo.Opt{kgo.Dialer(client.dial)}, Instance: "only",
		Records: 1 + s.rng.IntN(3), Logger: slog.New(slog.NewTextHandler(traceWriter{s.sim}, nil)),
	}
	if dir != "" {
		o.Dir = filepath.Join(s.tempDir, "topology-"+dir)
		o.OnDisk = s.onDisk
	}
	t := topology.New("app", o)
	numbers := topology.Topic[int](numbersTopic)
	if s.relayed {
		bundled := topology.Bundled[int](t, "relayed", partitions)
		flow.From(t, "relay", numbers).To(bundled)
		numbers = bundled
	}
	topology.Stage(t, "sums", numbers, topology.Whole,
		func(tx *topology.Tx[int], b topology.Batch[int]) error {
			for _, r := range b.Records {
				tx.Put(r.Key, tx.Get(r.Key)+r.Value)
			}
			return nil
		})
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan error, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		done <- t.Run(ctx)
	}()
	s.done = done
	s.stop = func() {
		cancel()
		<-ended
	}
}

type traceWriter struct{ *sim }

func (w traceWriter) Write(line []byte) (int, error) {
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " ") // without the time
	w.trace.notef("topology: %s", strings.ReplaceAll(text, w.tempDir, ""))
	return len(line), nil
}

// add writes a number for both keys of each partition, or for one.
func (s *summer) add() {
	for i := range int32(partitions) {
		for _, key := range pick(s.rng, []string{"a"}, []string{"b"}, []string{"a", "b"}) {
			r := protocol.Record{
				Key: fmt.Append(nil, key, i), Value: fmt.Append(nil, s.rng.IntN(1000)),
			}
			s.eventually("a number is written", func() error {
				req := produceRequest(topicPartition{numbersTopic, i}, nil, s.now(), r)
				_, err := produceAt(s.ctx, s.operator, 1, req)
				return err
			})
		}
	}
}

// work adds numbers, and reports whether the table has become the sum of the input.
func (s *summer) work() bool {
	for range 1 + s.rng.IntN(3) {
		s.add()
		sleep(s.ctx, upTo(s.rng, 200*time.Millisecond))
	}
	var stopped error
	check := func() error {
		select {
		case stopped = <-s.done:
			return nil
		default:
			return s.checkSums()
		}
	}
	// A commit that the node has forgotten takes the transaction's timeout.
	ok := s.await(check) == nil || s.eventually("the table is the sum of the input", check)
	excused := s.lostPower && !s.syncedInput &&
		strings.Contains(fmt.Sprint(stopped), "the input has gone back")
	if stopped != nil && !excused {
		s.failf("the topology stops: %v", stopped)
	}
	return ok && stopped == nil && s.ctx.Err() == nil
}

func (s *summer) checkSums() error {
	sums := map[string]int{}
	table := map[string]int{}
	for i := range int32(partitions) {
		err := s.eachNumber(topicPartition{numbersTopic, i},
			func(key string, n int) { sums[key] += n })
		if err == nil {
			err = s.eachNumber(topicPartition{sumsTopic, i},
				func(key string, n int) { table[key] = n })
		}
		if err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	if !maps.Equal(table, sums) {
		return fmt.Errorf("the table has %v, and its input %v", table, sums)
	}
	return nil
}

// eachNumber visits the committed records of a partition, apart from the library's own.
func (s *summer) eachNumber(tp topicPartition, visit func(key string, n int)) error {
	for offset := int64(0); ; {
		resp, err := s.fetch(1, 12, tp, offset)
		if err != nil {
			return err
		}
		p, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
			Offset: offset, IsolationLevel: kgo.ReadCommitted(),
		}, &resp, kgo.DefaultDecompressor(), nil)
		for _, r := range p.Records {
			if n, err := strconv.Atoi(string(r.Value)); err == nil && r.Key[0] != 0 {
				visit(string(r.Key), n)
			}
		}
		if next <= offset || next >= resp.LastStableOffset {
			return p.Err
		}
		offset = next
	}
}
