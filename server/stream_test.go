package server

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// A scriptedStream is a scriptedFollower whose connection is a replication stream.
type scriptedStream struct {
	*scriptedFollower
	window int32
}

// openStream subscribes to all partitions at offset 0.
func (f *scriptedFollower) openStream(t *testing.T, window int32) *scriptedStream {
	follower := *f
	follower.client = dial(t, f.s)
	s := &scriptedStream{&follower, window}
	req := s.message(0, 0, 1, 2)
	protocol.PutStream(req)
	s.send(req)
	equal(t, "the first response", s.next(),
		"0: 0 hw=0 next=0, 1: 0 hw=0 next=0, 2: 0 hw=0 next=0")
	return s
}

func (s *scriptedStream) message(offset int64, partitions ...int32) *kmsg.FetchRequest {
	req := s.request(0, offset, partitions...)
	req.SessionID = 0
	req.SessionEpoch = 0
	req.MinBytes = 0
	req.MaxBytes = s.window
	return req
}

func (s *scriptedStream) acknowledge(partition int32, offset int64, consumed int32) {
	req := s.message(offset, partition)
	req.MinBytes = consumed
	req.Topics[0].Partitions[0].PartitionMaxBytes = protocol.StreamAck
	s.send(req)
	synctest.Wait()
}

// next describes the next response, or returns "nothing" if none comes within a second.
func (s *scriptedStream) next() string {
	s.conn.SetReadDeadline(time.Now().Add(time.Second))
	frames := protocol.FrameReader{Max: 1 << 20}
	resp := kmsg.FetchResponse{Version: 17}
	frame, err := frames.Read(s.conn, nil)
	if err == io.EOF {
		return "closed"
	}
	if err != nil {
		return "nothing"
	}
	if err := protocol.ParseResponse(frame, &resp); err != nil ||
		resp.SessionID != protocol.StreamSession {
		s.t.Fatal(resp, err)
	}
	var rows []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows, fmt.Sprintf("%d: %v hw=%d next=%d",
				p.Partition, codeName(p.ErrorCode), p.HighWatermark, p.LastStableOffset))
		}
	}
	return strings.Join(rows, ", ")
}

func TestStreamSendsWithoutWaitingForAcknowledgements(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		s := f.openStream(t, 1<<20)
		for next := 1; next <= 3; next++ {
			producer.produceToLeader(1)
			equal(t, "an append", s.next(), fmt.Sprintf("1: 0 hw=0 next=%d", next))
		}
		s.acknowledge(1, 4, 0)
		equal(t, "more than was sent", s.next(), "nothing")
		s.acknowledge(1, 2, 0)
		equal(t, "a commit", s.next(), "1: 0 hw=2 next=3")
		s.send(s.message(2, 1))
		equal(t, "a new subscription", s.next(), "1: 0 hw=2 next=3")

		ping := s.message(0)
		ping.MaxWaitMillis = 1
		s.send(ping)
		equal(t, "a sign of life", s.next(), "")

		f.s.replicas.Get("t", 1).Resign(1)
		equal(t, "the end of the term", s.next(), "1: NOT_LEADER_FOR_PARTITION hw=-1 next=-1")
		s.acknowledge(1, 3, 0)
		equal(t, "a late acknowledgement", s.next(), "nothing")
	})
}

// A window of one byte admits one batch. The partitions take turns.
func TestStreamKeepsItsWindow(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, producer *client) {
		s := f.openStream(t, 1)
		size := int32(len(batch(t, 1, 10)))
		producer.produceToLeader(0)
		equal(t, "the first batch", s.next(), "0: 0 hw=0 next=1")
		for range 2 {
			producer.produceToLeader(0)
			producer.produceToLeader(2)
		}
		equal(t, "a full window", s.next(), "nothing")
		for _, want := range []string{
			"0: 0 hw=0 next=2", "2: 0 hw=0 next=1", "0: 0 hw=0 next=3", "2: 0 hw=0 next=2",
			"nothing",
		} {
			s.acknowledge(1, 0, size)
			equal(t, "one batch is consumed", s.next(), want)
		}
	})
}

func TestStreamsAreBoundedByTheBrokers(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, stranger *client) {
		old := f.openStream(t, 1)
		s := f.openStream(t, 1)
		equal(t, "the old stream", old.next(), "closed")

		req := s.message(0, 0)
		protocol.PutStream(req)
		req.ReplicaState.ID = 3
		equal(t, "a stranger", codeNames(do(stranger, req).ErrorCode), "BROKER_NOT_AVAILABLE")
		s.send(kmsg.NewPtrMetadataRequest())
		equal(t, "another API", s.next(), "closed")
	})
}

func TestNewStreamEndsOneThatIsNotRead(t *testing.T) {
	withScriptedFollower(t, func(t *testing.T, f *scriptedFollower, _ *client) {
		old := f.openStream(t, 1)
		ping := old.message(0)
		ping.MaxWaitMillis = 1
		old.send(ping)
		synctest.Wait() // the leader blocks in its write
		f.openStream(t, 1)
		equal(t, "the old stream", old.next(), "closed")
	})
}
