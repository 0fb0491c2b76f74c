package flow

import (
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
)

// Sessions and joins find the entries of a record's key by time. So a key of their tables is
// "LENGTH:KEY", and then numbers of a fixed width that sort like their values.

const numberWidth = 16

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
	var bytes [8]byte
	binary.BigEndian.PutUint64(bytes[:], uint64(n)^1<<63)
	return hex.AppendEncode(dst, bytes[:])
}

// numberAt returns the number at the start of text.
func numberAt(text string) int64 {
	n, _ := strconv.ParseUint(text[:numberWidth], 16, 64) // likewise
	return int64(n ^ 1<<63)
}
