package flow

import (
	"encoding/binary"
	"strconv"
	"strings"
)

// Sessions and joins find the entries of a record's key by time. So a key of their tables is
// "LENGTH:KEY", and then numbers of a fixed width that sort like their values.

const numberWidth = 8

// entriesPerTimer bounds the work of one call of a timer function.
const entriesPerTimer = 128

func appendKey(dst []byte, key string) []byte {
	return append(append(strconv.AppendInt(dst, int64(len(key)), 10), ':'), key...)
}

// cutKey is the inverse of appendKey.
func cutKey(entry string) (key, rest string) {
	length, rest, _ := strings.Cut(entry, ":")
	n, _ := strconv.Atoi(length) // the stage has written it
	return rest[:n], rest[n:]
}

func appendNumber(dst []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(n)^1<<63)
}

// numberAt returns the number at the start of text.
func numberAt(text string) int64 {
	return int64(binary.BigEndian.Uint64([]byte(text[:numberWidth])) ^ 1<<63)
}
