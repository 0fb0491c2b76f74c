package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// smallDisk mounts a tmpfs of the given size.
func smallDisk(t *testing.T, mib int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)); err != nil {
		t.Skip("needs permission to mount: ", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fillDisk uses up all free space.
func fillDisk(t *testing.T, dir string) (free func()) {
	t.Helper()
	f, err := os.CreateTemp(dir, ".filler-")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for chunk := make([]byte, 4096); err == nil; {
		_, err = f.Write(chunk)
	}
	return func() {
		if err := os.Remove(f.Name()); err != nil {
			t.Error(err)
		}
	}
}

// On a full disk, appends and metadata changes fail with retriable errors while reads continue.
// Freeing space restores service without a restart.
func TestFullDiskEndToEnd(t *testing.T) {
	for _, setting := range []string{
		"log.flush.interval.messages=1000", "log.flush.interval.messages=1",
	} {
		t.Run(setting, func(t *testing.T) {
			disk := smallDisk(t, 64)
			cfg := testConfig(t, disk, setting)
			s := startServerWith(t, Options{Config: cfg})
			c := dial(t, s)
			c.createTopic("t", 1)
			b := func() []byte { return batch(t, 1, 20000) }
			next := int64(0)
			for range 5 {
				if got := c.produce("t", 0, b()); got != next {
					t.Fatalf("offset %d, want %d", got, next)
				}
				next++
			}
			frees := []func(){fillDisk(t, disk)}
			for rejected := 0; rejected < 5; {
				for _, acks := range []int16{-1, 1} {
					p := do(c, produceRequest(9, "t", 0, acks, b())).Topics[0].Partitions[0]
					switch p.ErrorCode {
					case 0: // the last page had room
						next++
					case kerr.KafkaStorageError.Code:
						rejected++
					default:
						t.Fatalf("produce: error %d", p.ErrorCode)
					}
				}
			}
			if got := fetchedEnd(c, "t"); got != next {
				t.Errorf("read up to %d, want %d", got, next)
			}
			create := func(name string) error {
				req := kmsg.NewPtrCreateTopicsRequest()
				req.Version = 7
				req.TimeoutMillis = 10000
				rt := kmsg.NewCreateTopicsRequestTopic()
				rt.Topic = name
				rt.NumPartitions = 1
				rt.ReplicationFactor = 1
				req.Topics = append(req.Topics, rt)
				return kerr.ErrorForCode(do(c, req).Topics[0].ErrorCode)
			}
			for i := 0; ; i++ {
				frees = append(frees, fillDisk(t, disk)) // consume the released metadata ballast
				err := create(fmt.Sprint("more-", i))
				if errors.Is(err, kerr.KafkaStorageError) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if got := fetchedEnd(c, "t"); got != next {
				t.Errorf("read up to %d, want %d", got, next)
			}
			for _, free := range frees {
				free()
			}
			if got := c.produce("t", 0, b()); got != next {
				t.Errorf("offset %d, want %d", got, next)
			}
			if err := create("again"); err != nil {
				t.Error(err)
			}
			c.produce("again", 0, b())
			if got := fetchedEnd(c, "t"); got != next+1 {
				t.Errorf("read up to %d, want %d", got, next+1)
			}
		})
	}
}

// Coordinators return retriable errors on a full disk and recover afterwards.
func TestCoordinatorsOnAFullDisk(t *testing.T) {
	disk := smallDisk(t, 64)
	cfg := testConfig(t, disk, "transaction.state.log.segment.bytes=1048576",
		"offsets.topic.segment.bytes=1048576")
	s := startServerWith(t, Options{Config: cfg})
	c := dial(t, s)
	c.createTopic("t", 1)
	initialize := func() error {
		init := kmsg.NewPtrInitProducerIDRequest()
		init.Version = 4
		init.TransactionTimeoutMillis = 60000
		init.TransactionalID = kmsg.StringPtr("id")
		return kerr.ErrorForCode(do(c, init).ErrorCode)
	}
	commit := func(metadata string) error {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version = 8
		req.Group = "g"
		rt := kmsg.NewOffsetCommitRequestTopic()
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Offset = 1
		rp.Metadata = &metadata
		rt.Topic = "t"
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		return kerr.ErrorForCode(do(c, req).Topics[0].Partitions[0].ErrorCode)
	}
	find := func(kind int8) {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version = 4
		req.CoordinatorType = kind
		req.CoordinatorKeys = []string{"id"}
		waitFor(t, "the coordinator", func() bool {
			return do(c, req).Coordinators[0].ErrorCode == 0
		})
	}
	find(0)
	find(1)
	works := func(do func() error) func() bool { return func() bool { return do() == nil } }
	both := []func() error{initialize, func() error { return commit(strings.Repeat("m", 4000)) }}
	for _, do := range both {
		waitFor(t, "the coordinators", works(do))
	}
	free := fillDisk(t, disk)
	for _, do := range both {
		err := do()
		for range 1000 { // the last page may have room
			if err != nil {
				break
			}
			err = do()
		}
		if err == nil || !kerr.IsRetriable(err) {
			t.Errorf("on a full disk: %v", err)
		}
	}
	free()
	for _, do := range both {
		waitFor(t, "the coordinators", works(do))
	}
}

// fetchedEnd reads all of partition 0 and returns the next offset.
func fetchedEnd(c *client, topic string) (end int64) {
	c.t.Helper()
	for {
		p := do(c, fetchRequest(11, topic, end, 0)).Topics[0].Partitions[0]
		if p.ErrorCode != 0 {
			c.t.Fatalf("fetch: error %d", p.ErrorCode)
		}
		if len(p.RecordBatches) == 0 {
			return end
		}
		for rest := p.RecordBatches; len(rest) > 0; {
			b, more, err := protocol.SplitBatch(rest)
			if err != nil {
				break // truncated by a byte limit
			}
			end = b.Header().LastOffset() + 1
			rest = more
		}
	}
}
