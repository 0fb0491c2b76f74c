package fetch

import (
	"encoding/binary"
	"errors"
	"fmt"

	"oncelog/network"
	"oncelog/protocol"
)

// The records of a response stay in their segment files, and large ones reach the socket by
// sendfile. kmsg needs records in memory, so this file has its own encoder. A test compares the two
// for every version.
//
//	size | correlation ID | tags? | head... <records 0> head... <records 1> ... head
//
// The frame size comes first, so the whole head is encoded before anything is written.

// A splice is the position in the head at which an entry's records are inserted.
type splice struct {
	at    int
	entry int
}

// flexibleFetch is the first version with tags and compact lengths.
const flexibleFetch = 12

// appendHead appends the response body without its records.
func (resp *Response) appendHead(dst []byte, splices []splice) ([]byte, []splice) {
	flexible := resp.Version >= flexibleFetch
	dst = binary.BigEndian.AppendUint32(dst, uint32(resp.ThrottleMillis))
	if resp.Version >= 7 {
		dst = binary.BigEndian.AppendUint16(dst, uint16(resp.ErrorCode))
		dst = binary.BigEndian.AppendUint32(dst, uint32(resp.SessionID))
	}
	order := resp.order()
	dst = appendLength(dst, resp.countTopics(order), flexible)
	for begin := 0; begin < len(order); {
		end := resp.topicEnd(order, begin)
		first := &resp.Entries[order[begin]]
		if resp.Version >= 13 {
			dst = append(dst, first.TopicID[:]...)
		} else {
			dst = appendString(dst, first.Topic, flexible)
		}
		dst = appendLength(dst, end-begin, flexible)
		for _, i := range order[begin:end] {
			e := &resp.Entries[i]
			dst = resp.appendEntry(dst, e, flexible)
			if e.Result.Slice.Len > 0 {
				splices = append(splices, splice{len(dst), int(i)})
			}
			if flexible {
				dst = appendEntryTags(dst, e)
			}
		}
		if flexible {
			dst = append(dst, 0)
		}
		begin = end
	}
	if flexible {
		dst = resp.appendTags(dst)
	}
	return dst, splices
}

// order returns the indexes of the entries to send. Unresolved entries come last, as in Kafka.
func (resp *Response) order() []int32 {
	order := make([]int32, 0, len(resp.Entries))
	unresolved := false
	for i := range resp.Entries {
		if e := &resp.Entries[i]; e.Unresolved {
			unresolved = true
		} else if !e.omit {
			order = append(order, int32(i))
		}
	}
	for i := range resp.Entries {
		if unresolved && resp.Entries[i].Unresolved && !resp.Entries[i].omit {
			order = append(order, int32(i))
		}
	}
	return order
}

// topicEnd returns the end of the run of entries with the same topic that starts at begin.
func (resp *Response) topicEnd(order []int32, begin int) int {
	first := &resp.Entries[order[begin]]
	end := begin + 1
	for end < len(order) {
		e := &resp.Entries[order[end]]
		if resp.Version >= 13 && e.TopicID != first.TopicID ||
			resp.Version < 13 && e.Topic != first.Topic {
			break
		}
		end++
	}
	return end
}

// countTopics returns the number of runs of entries with the same topic.
func (resp *Response) countTopics(order []int32) int {
	n := 0
	for begin := 0; begin < len(order); begin = resp.topicEnd(order, begin) {
		n++
	}
	return n
}

// appendEntry appends the fields of a partition that precede its records.
func (resp *Response) appendEntry(dst []byte, e *Entry, flexible bool) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(e.Partition))
	dst = binary.BigEndian.AppendUint16(dst, uint16(e.ErrorCode))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.Result.HW))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.Result.LSO))
	if resp.Version >= 5 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.Result.LogStart))
	}
	aborted := e.Result.Aborted
	switch {
	case aborted != nil || e.Unresolved:
		dst = appendLength(dst, len(aborted), flexible)
	case flexible:
		dst = append(dst, 0)
	default:
		dst = binary.BigEndian.AppendUint32(dst, 0xffffffff)
	}
	for _, a := range aborted {
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.ProducerID))
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.FirstOffset))
		if flexible {
			dst = append(dst, 0)
		}
	}
	if resp.Version >= 11 {
		preferred := int32(-1)
		if e.Redirected {
			preferred = e.Preferred
		}
		dst = binary.BigEndian.AppendUint32(dst, uint32(preferred))
	}
	return appendLength(dst, e.Result.Slice.Len, flexible)
}

// appendEntryTags appends the diverging epoch (tag 0), the current leader (tag 1) and the removals
// and the gap of a compacted log, if set.
func appendEntryTags(dst []byte, e *Entry) []byte {
	diverging := e.Result.Diverging
	hasLeader := e.Leader >= 0 || e.LeaderEpoch >= 0
	n := byte(0)
	if diverging != nil {
		n++
	}
	if hasLeader {
		n++
	}
	hasRemovals := e.Result.Removals.Version != 0
	if hasRemovals {
		n++
	}
	if e.Result.Gap != 0 {
		n++
	}
	dst = append(dst, n)
	if diverging != nil {
		dst = append(dst, 0, 13)
		dst = binary.BigEndian.AppendUint32(dst, uint32(diverging.Epoch))
		dst = binary.BigEndian.AppendUint64(dst, uint64(diverging.EndOffset))
		dst = append(dst, 0)
	}
	if hasLeader {
		dst = append(dst, 1, 9)
		dst = binary.BigEndian.AppendUint32(dst, uint32(e.Leader))
		dst = binary.BigEndian.AppendUint32(dst, uint32(e.LeaderEpoch))
		dst = append(dst, 0)
	}
	if hasRemovals {
		dst = e.Result.Removals.AppendTag(dst)
	}
	if e.Result.Gap != 0 {
		dst = protocol.AppendGapTag(dst, e.Result.Gap)
	}
	return dst
}

// appendTags appends the top-level tags: the endpoints of leaders (tag 0).
func (resp *Response) appendTags(dst []byte) []byte {
	if len(resp.Brokers) == 0 {
		return append(dst, 0)
	}
	nodes := binary.AppendUvarint(nil, uint64(len(resp.Brokers))+1)
	for _, b := range resp.Brokers {
		nodes = binary.BigEndian.AppendUint32(nodes, uint32(b.NodeID))
		nodes = appendString(nodes, b.Host, true)
		nodes = binary.BigEndian.AppendUint32(nodes, uint32(b.Port))
		if b.Rack == nil {
			nodes = append(nodes, 0)
		} else {
			nodes = appendString(nodes, *b.Rack, true)
		}
		nodes = append(nodes, 0)
	}
	dst = append(dst, 1, 0)
	dst = binary.AppendUvarint(dst, uint64(len(nodes)))
	return append(dst, nodes...)
}

func appendLength(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

func appendString(dst []byte, s string, flexible bool) []byte {
	if flexible {
		dst = binary.AppendUvarint(dst, uint64(len(s))+1)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	}
	return append(dst, s...)
}

// Size returns the bytes that the response would count against a quota: its body and its length
// field, as in Kafka. It does not change the session.
func (resp *Response) Size() int {
	resp.omitUnchanged()
	resp.head, _ = resp.appendHead(resp.head[:0], make([]splice, 0, 16))
	size := 4 + len(resp.head)
	for i := range resp.Entries {
		size += resp.Entries[i].Result.Slice.Len
	}
	return size
}

// AppendTo encodes the response in memory. Connections use WriteBody instead.
func (resp *Response) AppendTo(dst []byte) []byte {
	dst, err := network.AppendBody(dst, resp)
	if err != nil {
		panic(err)
	}
	return dst
}

// ReadFrom panics, because a Response is never decoded.
func (resp *Response) ReadFrom([]byte) error { panic("fetch responses cannot be decoded") }

var _ network.StreamedResponse = (*Response)(nil)

// errTruncated closes the connection before the frame is complete, so the client discards it.
var errTruncated = errors.New("the log was truncated during the response")

// WriteBody writes the response, with the records taken from their segment files.
func (resp *Response) WriteBody(w *network.FrameWriter) error {
	splices := make([]splice, 0, 16)
	resp.head, splices = resp.appendHead(resp.head[:0], splices)
	size := len(resp.head)
	for _, c := range splices {
		size += resp.Entries[c.entry].Result.Slice.Len
	}
	w.Begin(size)
	at := 0
	for _, c := range splices {
		w.Append(resp.head[at:c.at])
		at = c.at
		e := &resp.Entries[c.entry]
		s := &e.Result.Slice
		err := w.WriteSection(s, s.Len, s.File().OS(), s.Pos)
		if e.Result.Truncated() {
			err = errTruncated
		}
		if err != nil {
			e.Result.Failed(err)
			if errors.Is(err, network.ErrSource) {
				resp.Log.Error("records cannot be read",
					"topic", e.Topic, "partition", e.Partition, "offset", e.Offset, "error", err)
			}
			return fmt.Errorf("%s-%d: %w", e.Topic, e.Partition, err)
		}
	}
	w.Append(resp.head[at:])
	return nil
}
