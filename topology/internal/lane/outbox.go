package lane

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"sync"
	"time"

	"oncelog/topology/internal/codec"
)

// Partition values that select partitions by rule.
const (
	ByKey         int32 = -1 // Kafka's default hash of the key
	AllPartitions int32 = -2
)

// A Route holds the properties that consecutive messages often share.
type Route struct {
	Topic     string
	Partition int32
}

// Meta holds the optional properties of a message.
type Meta struct {
	Time    time.Time // zero means the time of writing
	Headers Headers
}

// A Message is a record to write. A nil Value is a tombstone.
type Message struct {
	*Route
	Meta
	Key, Value []byte
}

// An Outbox holds the messages of one transaction. It packs them without pointers, because a
// transaction may have millions. The zero value is empty.
type Outbox struct {
	data []byte // keys, values and headers, back to back
	// entries has three varints per message: twice the route, the key's length and the value's; -1
	// means nil. If the first is odd, the time and the length of the headers follow.
	entries []byte
	routes  []Route
	count   int

	// Late counts the input records that the commit function has found too late.
	Late int
	// MinLast is the lowest offset that the last message has if its log has lost nothing.
	MinLast int64
}

const noTime = math.MinInt64

// Send encodes a message into o. After an error o is unchanged.
func Send[V any](o *Outbox, r Route, m Meta, key string, value V, c *codec.Codec[V]) error {
	data, err := c.Append(append(o.data, key...), value)
	if err != nil {
		return err
	}
	valueLen := len(data) - len(o.data) - len(key)
	o.data = data
	o.index(r, m, len(key), valueLen)
	return nil
}

// Add appends a message whose key and value are already encoded.
func (o *Outbox) Add(r Route, m Meta, key, value []byte) {
	length := func(b []byte) int {
		if b == nil {
			return -1
		}
		return len(b)
	}
	o.data = append(append(o.data, key...), value...)
	o.index(r, m, length(key), length(value))
}

func (o *Outbox) index(r Route, m Meta, keyLen, valueLen int) {
	if n := len(o.routes); n == 0 || o.routes[n-1] != r {
		o.routes = append(o.routes, r)
	}
	route := 2 * (len(o.routes) - 1)
	if m.Time.IsZero() && m.Headers == "" {
		o.addNumbers(int64(route), int64(keyLen), int64(valueLen))
	} else {
		millis := int64(noTime)
		if !m.Time.IsZero() {
			millis = m.Time.UnixMilli()
		}
		o.addNumbers(int64(route+1), int64(keyLen), int64(valueLen), millis, int64(len(m.Headers)))
		o.data = append(o.data, m.Headers...)
	}
	o.count++
}

func (o *Outbox) addNumbers(numbers ...int64) {
	for _, n := range numbers {
		o.entries = binary.AppendVarint(o.entries, n)
	}
}

// Len returns the number of messages.
func (o *Outbox) Len() int { return o.count }

// All yields the messages in order. They alias o, which is reused after its commit is confirmed.
func (o *Outbox) All(yield func(Message) bool) { o.since(outboxMark{})(yield) }

func (o *Outbox) since(from outboxMark) iter.Seq[Message] {
	return func(yield func(Message) bool) {
		data := o.data[from.data:]
		entries := o.entries[from.entries:]
		number := func() int64 {
			n, size := binary.Varint(entries)
			entries = entries[size:]
			return n
		}
		next := func() (b []byte) {
			if n := number(); n == 0 {
				b = []byte{}
			} else if n > 0 {
				b = data[:n:n]
				data = data[n:]
			}
			return b
		}
		for len(entries) > 0 {
			route := number()
			m := Message{Route: &o.routes[route/2]}
			m.Key = next()
			m.Value = next()
			if route%2 == 1 {
				if millis := number(); millis != noTime {
					m.Time = time.UnixMilli(millis)
				}
				m.Headers = Headers(next())
			}
			if !yield(m) {
				return
			}
		}
	}
}

// outboxMark is a length of an Outbox.
type outboxMark struct{ data, entries, routes, count, late int }

func (o *Outbox) mark() outboxMark {
	return outboxMark{len(o.data), len(o.entries), len(o.routes), o.count, o.Late}
}

func (o *Outbox) truncate(m outboxMark) {
	o.data = o.data[:m.data]
	o.entries = o.entries[:m.entries]
	o.routes = o.routes[:m.routes]
	o.count = m.count
	o.Late = m.late
}

// size approximates the size of the messages on the wire.
func (o *Outbox) size() int { return len(o.data) + 10*o.count }

// outboxes lets busy lanes reuse memory that idle lanes do not keep.
var outboxes = sync.Pool{New: func() any { return new(Outbox) }}

// release lets another transaction use the memory of o.
func (o *Outbox) release() {
	o.truncate(outboxMark{})
	o.MinLast = 0
	outboxes.Put(o)
}

// Detach returns the messages of o with keys and values that stay valid when o is reused.
func (o *Outbox) Detach() *Outbox {
	detached := *o
	detached.data = bytes.Clone(o.data)
	return &detached
}
