package lane

import (
	"bytes"
	"encoding/binary"
	"iter"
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
	Time      time.Time // zero means the time of writing
	Headers   *[]Header // nil if there are none
}

// A Header is a record header.
type Header struct{ Key, Value string }

// A Message is a record to write. A nil Value is a tombstone.
type Message struct {
	*Route
	Key, Value []byte
}

// An Outbox holds the messages of one transaction. It packs them without pointers, because a
// transaction may have millions. The zero value is empty.
type Outbox struct {
	data    []byte // keys and values, back to back
	entries []byte // per message, three varints: route, key length, value length; -1 means nil
	routes  []Route
	count   int
}

// Send encodes a message into o. After an error o is unchanged.
func Send[V any](o *Outbox, r Route, key string, value V, c *codec.Codec[V]) error {
	data, err := c.Append(append(o.data, key...), value)
	if err != nil {
		return err
	}
	o.index(r, len(key), len(data)-len(o.data)-len(key))
	o.data = data
	return nil
}

// Add appends a message whose key and value are already encoded.
func (o *Outbox) Add(r Route, key, value []byte) {
	length := func(b []byte) int {
		if b == nil {
			return -1
		}
		return len(b)
	}
	o.data = append(append(o.data, key...), value...)
	o.index(r, length(key), length(value))
}

func (o *Outbox) index(r Route, keyLen, valueLen int) {
	if n := len(o.routes); n == 0 || o.routes[n-1] != r {
		o.routes = append(o.routes, r)
	}
	for _, n := range [...]int{len(o.routes) - 1, keyLen, valueLen} {
		o.entries = binary.AppendVarint(o.entries, int64(n))
	}
	o.count++
}

// Len returns the number of messages.
func (o *Outbox) Len() int { return o.count }

// All yields the messages in order. They alias o, which is reused after its commit is confirmed.
func (o *Outbox) All(yield func(Message) bool) { o.since(outboxMark{})(yield) }

func (o *Outbox) since(m outboxMark) iter.Seq[Message] {
	return func(yield func(Message) bool) {
		data := o.data[m.data:]
		entries := o.entries[m.entries:]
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
			if !yield(Message{&o.routes[number()], next(), next()}) {
				return
			}
		}
	}
}

// outboxMark is a length of an Outbox.
type outboxMark struct{ data, entries, routes, count int }

func (o *Outbox) mark() outboxMark {
	return outboxMark{len(o.data), len(o.entries), len(o.routes), o.count}
}

func (o *Outbox) truncate(m outboxMark) {
	o.data = o.data[:m.data]
	o.entries = o.entries[:m.entries]
	o.routes = o.routes[:m.routes]
	o.count = m.count
}

// size approximates the size of the messages on the wire.
func (o *Outbox) size() int { return len(o.data) + 10*o.count }

// outboxes lets busy lanes reuse memory that idle lanes do not keep.
var outboxes = sync.Pool{New: func() any { return new(Outbox) }}

// Detach returns the messages of o with keys and values that stay valid when o is reused.
func (o *Outbox) Detach() *Outbox {
	return &Outbox{bytes.Clone(o.data), o.entries, o.routes, o.count}
}
