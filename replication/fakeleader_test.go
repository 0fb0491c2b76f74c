package replication

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// A fakeLeader serves the partitions of a log directory over in-memory connections. Its sessions
// and long polls follow Kafka's rules, and it records its requests.
type fakeLeader struct {
	t       *testing.T
	dir     *partition.LogDir
	serving sync.WaitGroup

	mu       sync.Mutex
	refuse   bool // new connections
	silent   bool // drop requests
	lifetime time.Duration
	dials    int
	requests []seenFetch
	sessions map[int32]*fakeSession
	lastID   int32
}

type seenFetch struct {
	*kmsg.FetchRequest
	clientID string
	at       time.Time
}

type fakeSession struct {
	epoch      int32
	partitions map[partitionKey]*fakeEntry
}

type fakeEntry struct {
	kmsg.FetchRequestTopicPartition
	highWatermark, logStart int64
}

func (l *fakeLeader) locked(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

// take returns and forgets the recorded fetches and the number of connection attempts.
func (l *fakeLeader) take() (requests []seenFetch, dials int) {
	l.locked(func() {
		requests = l.requests
		dials = l.dials
		l.requests = nil
		l.dials = 0
	})
	return requests, dials
}

func (l *fakeLeader) connect(context.Context, int32) (net.Conn, time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dials++
	if l.refuse {
		return nil, 0, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	l.serving.Go(func() { l.serve(server) })
	return client, l.lifetime, nil
}

func (l *fakeLeader) serve(conn net.Conn) {
	defer conn.Close()
	frames := protocol.FrameReader{Max: 1 << 20}
	for {
		frame, err := frames.Read(conn, nil)
		if err != nil {
			return
		}
		h, body, _ := protocol.ParseRequestHeader(frame)
		req, err := protocol.ParseRequest(h, body)
		if err != nil {
			l.t.Error(err)
			return
		}
		var resp kmsg.Response
		switch req := req.(type) {
		case *kmsg.FetchRequest:
			resp = l.fetch(req, h.ClientID)
			if resp == nil {
				continue
			}
		case *kmsg.ListOffsetsRequest:
			resp = l.listOffsets(req)
		}
		if _, err := conn.Write(protocol.AppendResponse(nil, h.CorrelationID, resp)); err != nil {
			return
		}
	}
}

// begin applies a request to its session and returns the session's partitions.
func (l *fakeLeader) begin(
	req *kmsg.FetchRequest, resp *kmsg.FetchResponse,
) map[partitionKey]*fakeEntry {
	s := l.sessions[req.SessionID]
	resp.SessionID = req.SessionID
	switch {
	case req.SessionEpoch == 0:
		delete(l.sessions, req.SessionID)
		l.lastID++
		s = &fakeSession{partitions: map[partitionKey]*fakeEntry{}}
		l.sessions[l.lastID] = s
		resp.SessionID = l.lastID
	case s == nil:
		resp.ErrorCode = kerr.FetchSessionIDNotFound.Code
		resp.SessionID = 0
		return nil
	case s.epoch != req.SessionEpoch:
		l.t.Errorf("session epoch %d, want %d", req.SessionEpoch, s.epoch)
	}
	s.epoch++
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			key := partitionKey{t.TopicID, p.Partition}
			if s.partitions[key] == nil {
				s.partitions[key] = &fakeEntry{highWatermark: -1}
			}
			s.partitions[key].FetchRequestTopicPartition = p
		}
	}
	for _, t := range req.ForgottenTopics {
		for _, index := range t.Partitions {
			delete(s.partitions, partitionKey{t.TopicID, index})
		}
	}
	if len(s.partitions) == 0 {
		delete(l.sessions, resp.SessionID)
		resp.SessionID = 0
	}
	return maps.Clone(s.partitions)
}

func (l *fakeLeader) fetch(req *kmsg.FetchRequest, clientID string) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	l.mu.Lock()
	l.requests = append(l.requests, seenFetch{req, clientID, time.Now()})
	if l.silent {
		l.mu.Unlock()
		return nil
	}
	entries := l.begin(req, resp)
	l.mu.Unlock()
	changed := partition.NewWaiter()
	for key := range entries {
		if p := l.dir.GetByID(key.topic, key.index); p != nil {
			p.Watch(changed)
			defer p.Unwatch(changed)
		}
	}
	timeout := time.After(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	for last := len(entries) == 0; ; {
		if l.read(entries, resp) || last {
			return resp
		}
		select {
		case <-changed:
		case <-timeout:
			last = true
		}
	}
}

// read fills resp and reports whether it ends a long poll. An unknown partition does not.
func (l *fakeLeader) read(entries map[partitionKey]*fakeEntry, resp *kmsg.FetchResponse) bool {
	ready := false
	resp.Topics = nil
	for key, e := range entries {
		r := kmsg.NewFetchResponseTopicPartition()
		r.Partition = key.index
		r.ErrorCode = kerr.UnknownTopicID.Code
		if p := l.dir.GetByID(key.topic, key.index); p != nil {
			res, err := p.Read(partition.ReadRequest{
				Offset: e.FetchOffset, MaxBytes: int(e.PartitionMaxBytes), MinOne: true,
				Isolation: partition.ReadLogEnd, CurrentLeaderEpoch: e.CurrentLeaderEpoch,
				LastFetchedEpoch: e.LastFetchedEpoch,
			})
			var records bytes.Buffer
			_, _ = res.Slice.WriteTo(&records)
			res.Slice.Release()
			r.ErrorCode = codeOfError(err)
			r.RecordBatches = records.Bytes()
			r.HighWatermark = res.HW
			r.LogStartOffset = res.LogStart
			if d := res.Diverging; d != nil {
				r.DivergingEpoch.Epoch = d.Epoch
				r.DivergingEpoch.EndOffset = d.EndOffset
			} else if err == nil && records.Len() == 0 && res.HW == e.highWatermark &&
				res.LogStart == e.logStart {
				continue
			}
			ready = true
			e.highWatermark = res.HW
			e.logStart = res.LogStart
			if err != nil {
				e.highWatermark = -1
			}
		}
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{
			TopicID: key.topic, Partitions: []kmsg.FetchResponseTopicPartition{r},
		})
	}
	return ready
}

func (l *fakeLeader) listOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range req.Topics {
		p := t.Partitions[0]
		found, err := l.dir.Get(t.Topic, p.Partition).
			OffsetFor(p.Timestamp, partition.ReadLogEnd, p.CurrentLeaderEpoch)
		resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{
			Topic: t.Topic,
			Partitions: []kmsg.ListOffsetsResponseTopicPartition{
				{Partition: p.Partition, Offset: found.Offset, ErrorCode: codeOfError(err)},
			},
		})
	}
	return resp
}

func codeOfError(err error) int16 {
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return known.Code
	}
	return 0
}
