package offsetmap

import (
	"encoding/binary"
	"math/bits"

	"oncelog/protocol"
)

// Map maps each key to its last offset during one compaction. It is an open-addressing hash
// table whose slots hold 1-based entry numbers. Entries are allocated in chunks, up to a limit.
type Map struct {
	Limit  int     // maximum number of keys
	load   float64 // maximum load factor
	slots  []uint32
	chunks [][]keyOffset // chunkKeys entries each
	Count  int
	// Latest is the last offset that the map covers.
	Latest int64
}

type keyOffset struct {
	id     protocol.KeyID
	offset int64
}

// MinKeys is the number of keys that fit into any map.
const MinKeys = 1000

const (
	chunkKeys    = 4096
	initialSlots = 2 * chunkKeys
	keyBytes     = 24 // size of a keyOffset
	slotBytes    = 4
	maxMapBytes  = 2 << 30 // Kafka's limit for one thread
	minMapLoad   = 0.1
	maxMapLoad   = 0.95
	offsetAbsent = -1
)

// New returns an empty map that grows to at most maxBytes, with the given load factor.
func New(maxBytes int64, load float64) *Map {
	load = min(max(load, minMapLoad), maxMapLoad)
	// A key needs an entry and its share of the slots. During growth, the old slots add half of
	// that.
	perKey := keyBytes + 1.5*slotBytes/load
	return &Map{
		Limit: max(MinKeys, int(float64(min(maxBytes, maxMapBytes))/perKey)), load: load,
		Latest: offsetAbsent,
	}
}

// Put sets a key's offset. It reports false if the key is new and the map is full.
func (m *Map) Put(id *protocol.KeyID, offset int64) bool {
	if m.Count >= int(m.load*float64(len(m.slots))) && !m.grow() {
		e, _ := m.find(id)
		if e == nil {
			return false
		}
		e.offset = offset
		return true
	}
	e, slot := m.find(id)
	if e != nil {
		e.offset = offset
		return true
	}
	if m.Count == len(m.chunks)*chunkKeys {
		m.chunks = append(m.chunks, make([]keyOffset, chunkKeys))
	}
	m.chunks[m.Count/chunkKeys][m.Count%chunkKeys] = keyOffset{*id, offset}
	m.Count++
	m.slots[slot] = uint32(m.Count)
	return true
}

// Get returns a key's offset, or -1 if it is absent.
func (m *Map) Get(id *protocol.KeyID) int64 {
	if e, _ := m.find(id); e != nil {
		return e.offset
	}
	return offsetAbsent
}

// find returns a key's entry, or nil and the free slot for it.
func (m *Map) find(id *protocol.KeyID) (*keyOffset, int) {
	n := len(m.slots)
	if n == 0 {
		return nil, 0
	}
	for i := slotOf(id, n); ; {
		number := m.slots[i]
		if number == 0 {
			return nil, i
		}
		if e := &m.chunks[(number-1)/chunkKeys][(number-1)%chunkKeys]; e.id == *id {
			return e, i
		}
		i++
		if i == n {
			i = 0
		}
	}
}

func slotOf(id *protocol.KeyID, n int) int {
	high, _ := bits.Mul64(binary.BigEndian.Uint64(id[:]), uint64(n))
	return int(high)
}

// grow enlarges the table and reports whether another key fits.
func (m *Map) grow() bool {
	most := int(float64(m.Limit)/m.load) + 1
	n := min(max(initialSlots, 2*len(m.slots)), most)
	if m.Count >= m.Limit || n <= len(m.slots) {
		return false
	}
	m.slots = make([]uint32, n)
	for k := range m.Count {
		id := &m.chunks[k/chunkKeys][k%chunkKeys].id
		i := slotOf(id, n)
		for m.slots[i] != 0 {
			i++
			if i == n {
				i = 0
			}
		}
		m.slots[i] = uint32(k + 1)
	}
	return true
}

// Utilization returns how full the map is, from 0 to 1.
func (m *Map) Utilization() float64 { return float64(m.Count) / float64(m.Limit) }
