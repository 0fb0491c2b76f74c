package sasl

import (
	"bytes"
	"crypto/sha3"
	"encoding/base32"
	"fmt"
	"math/big"
	"slices"
)

// decoyModels is the number of stored credentials whose shape a decoy may copy.
const decoyModels = 16

// shape is what a salt and its iterations reveal about the tool that chose them.
type shape struct {
	base       int // 32: this broker's commands; 36: Kafka's Java client; 256: raw bytes
	size       int // 0 for base 36, where it varies
	iterations int32
}

func shapeOf(c Credential) shape {
	switch {
	case len(bytes.Trim(c.Salt, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")) == 0:
		return shape{32, len(c.Salt), c.Iterations}
	case len(bytes.Trim(c.Salt, "abcdefghijklmnopqrstuvwxyz0123456789")) == 0:
		return shape{36, 0, c.Iterations}
	}
	return shape{256, len(c.Salt), c.Iterations}
}

// decoy returns a credential that no password matches. It is the same on every call for a name, and
// has the shape of a stored one. The shape with the highest hash for the name wins, so adding a
// user of a known shape changes no decoy.
func decoy(credentials Credentials, hash scramHash, name string) Credential {
	key := expand(credentials.Seed(), 32, "user", hash.mechanism, name)
	chosen := shape{32, 26, defaultIterations}
	var best []byte
	seen := make([]shape, 0, decoyModels)
	for c := range credentials.AllScram(hash.mechanism) {
		s := shapeOf(c)
		if !slices.Contains(seen, s) {
			if rank := expand(key, 8, "rank", s); bytes.Compare(rank, best) > 0 {
				chosen = s
				best = rank
			}
		}
		seen = append(seen, s)
		if len(seen) == decoyModels {
			break
		}
	}
	zero := make([]byte, hash.new().Size())
	return Credential{chosen.salt(key), zero, zero, chosen.iterations}
}

func (s shape) salt(key []byte) []byte {
	switch s.base {
	case 32:
		return base32.StdEncoding.AppendEncode(nil, expand(key, s.size, "salt"))[:s.size]
	case 36:
		n := new(big.Int).SetBytes(expand(key, 17, "salt"))
		return n.Rsh(n, 6).Append(nil, 36) // Java draws 130 bits
	}
	return expand(key, s.size, "salt")
}

// expand derives size bytes from a key and labels.
func expand(key []byte, size int, labels ...any) []byte {
	return sha3.SumSHAKE256(fmt.Appendf(nil, "%x %v", key, labels), size)
}
