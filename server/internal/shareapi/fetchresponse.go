package shareapi

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
	"oncelog/network"
)

// A response is a ShareFetch response whose records are still in their segment files, so that large
// ones can reach the socket by sendfile.
//
//	throttle time | head... <records 0> head... <records 1> ... head
type response struct {
	kmsg.ShareFetchResponse // parts and leaders replace Topics and NodeEndpoints

	parts   []part
	leaders endpoints
	log     *slog.Logger // receives read errors

	// Set by encode. The throttle time is not in the head, because quotas set it later.
	head []byte
	size int
}

var _ network.StreamedResponse = (*response)(nil)

// A part is one partition of a response.
type part struct {
	*entry
	fetch, ack          outcome
	leader, leaderEpoch int32
	splice              int // the position of its records in the head
}

// NumResults and Result show the partitions to those who see the response as an interface.
func (r *response) NumResults() int { return len(r.parts) }

func (r *response) Result(i int) (topic [16]byte, bytes int, fetchCode, ackCode int16) {
	p := &r.parts[i]
	return p.TopicID, p.records.Slice.Len, p.fetch.code, p.ack.code
}

// encode builds the head, and returns the size of the body.
func (r *response) encode() int {
	slices.SortStableFunc(r.parts,
		func(a, b part) int { return bytes.Compare(a.TopicID[:], b.TopicID[:]) })
	w := flex.Writer{Buf: make([]byte, 0, 64+96*len(r.parts))}
	w.Int16(r.ErrorCode)
	w.Optional(nil)
	w.Int32(r.AcquisitionLockTimeoutMillis)
	topics := 0
	for rest := r.parts; len(rest) > 0; rest = rest[sameTopic(rest):] {
		topics++
	}
	w.Count(topics)
	for rest := r.parts; len(rest) > 0; {
		n := sameTopic(rest)
		w.ID(rest[0].TopicID)
		w.Count(n)
		for i := range n {
			rest[i].encode(&w)
			r.size += rest[i].records.Slice.Len
		}
		w.Tags()
		rest = rest[n:]
	}
	w.Count(len(r.leaders))
	for _, n := range r.leaders {
		w.Int32(n.NodeID)
		w.Text(n.Host)
		w.Int32(n.Port)
		w.Optional(n.Rack)
		w.Tags()
	}
	w.Tags()
	r.head = w.Buf
	r.size = r.size + 4 + len(w.Buf)
	return r.size
}

// sameTopic returns the number of leading parts that have the topic of the first.
func sameTopic(parts []part) int {
	n := 1
	for n < len(parts) && parts[n].TopicID == parts[0].TopicID {
		n++
	}
	return n
}

func (p *part) encode(w *flex.Writer) {
	w.Int32(p.Index)
	w.Int16(p.fetch.code)
	w.Optional(p.fetch.message)
	w.Int16(p.ack.code)
	w.Optional(p.ack.message)
	w.Int32(p.leader)
	w.Int32(p.leaderEpoch)
	w.Tags()
	w.Count(p.records.Slice.Len)
	p.splice = len(w.Buf)
	w.Count(len(p.records.Acquired))
	for _, a := range p.records.Acquired {
		w.Int64(a.First)
		w.Int64(a.Last)
		w.Int16(a.Count)
		w.Tags()
	}
	w.Tags()
}

// errTruncated closes the connection before the frame is complete, so the client discards it.
var errTruncated = errors.New("the log was truncated during the response")

// WriteBody writes the response, with the records taken from their segment files.
func (r *response) WriteBody(w *network.FrameWriter) error {
	w.Begin(r.size)
	w.Append(binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(r.ThrottleMillis)))
	at := 0
	for _, p := range r.parts {
		s := &p.records.Slice
		if s.Len == 0 {
			continue
		}
		w.Append(r.head[at:p.splice])
		at = p.splice
		err := w.WriteSection(s, s.Len, s.File().OS(), s.Pos)
		if p.records.Truncated() {
			err = errTruncated
		}
		if errors.Is(err, network.ErrSource) {
			r.log.Error("records cannot be read", "topic", p.topic, "partition", p.Index,
				"offset", p.records.Acquired[0].First, "error", err)
		}
		if err != nil {
			p.records.Failed(err)
			return fmt.Errorf("%s-%d: %w", p.topic, p.Index, err)
		}
	}
	w.Append(r.head[at:])
	return nil
}

// Release unpins the segment files.
func (r *response) Release() {
	for _, p := range r.parts {
		p.records.Slice.Release()
	}
}

// AppendTo encodes the response in memory. Connections use WriteBody instead.
func (r *response) AppendTo(dst []byte) []byte {
	dst, err := network.AppendBody(dst, r)
	if err != nil {
		panic(err)
	}
	return dst
}
