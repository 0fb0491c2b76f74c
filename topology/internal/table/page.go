package table

import "encoding/binary"

// maxPageBytes bounds a page with several entries. Every change copies a page.
const maxPageBytes = 384

// A page holds consecutive entries in the snapshot format. It is immutable.
type page []byte

func appendField[T string | []byte](dst []byte, field T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(field))), field...)
}

// cutField returns the first field of data and what follows, or nil if the field is incomplete.
func cutField(data []byte) (field, rest []byte) {
	n, width := binary.Uvarint(data)
	if width <= 0 || n > uint64(len(data)-width) {
		return nil, nil
	}
	return data[width:][:n:n], data[width:][n:]
}

// entry decodes the entry at p[start:end]. The value is nil if the entry is incomplete.
func (p page) entry(start int) (key, value []byte, end int) {
	key, rest := cutField(p[start:])
	value, rest = cutField(rest)
	return key, value, len(p) - len(rest)
}

// find returns the value of key and the bounds of its entry. For an absent key it returns nil, and
// both bounds are the place for the key.
func (p page) find(key string) (value []byte, start, end int) {
	for ; start < len(p); start = end {
		var found []byte
		found, value, end = p.entry(start)
		if string(found) < key {
			continue
		}
		if string(found) == key {
			return value, start, end
		}
		break
	}
	return nil, start, start
}

// middle returns the start of an entry near the middle. It is 0 only if p has a single entry.
func (p page) middle() (start int) {
	for start < len(p)/2 {
		_, _, end := p.entry(start)
		if end == len(p) {
			break
		}
		start = end
	}
	return start
}

func (p page) firstKey() string {
	key, _ := cutField(p)
	return string(key)
}
