package enroll

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"strings"
)

const (
	prefix = "olj1-"

	secretLen   = 16
	clusterLen  = 4
	checksumLen = 4
	idLen       = 8
	maxTokenLen = 2048
)

var encoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// A Token lets a node join one cluster.
type Token struct {
	Addresses []string // of controller listeners
	secret    [secretLen]byte
	cluster   [clusterLen]byte // a hash of its id
}

// NewToken returns a token with a random secret.
func NewToken(clusterID string, addresses []string) Token {
	t := Token{Addresses: addresses, cluster: hashOf(clusterID)}
	rand.Read(t.secret[:])
	return t
}

func hashOf(clusterID string) [clusterLen]byte {
	sum := sha256.Sum256([]byte(clusterID))
	return [clusterLen]byte(sum[:])
}

// IsFor reports whether t belongs to a cluster.
func (t Token) IsFor(clusterID string) bool { return t.cluster == hashOf(clusterID) }

// Key returns what proves that a caller has the token.
func (t Token) Key() Key { return NewKey(string(t.secret[:])) }

// Encode returns t as one word.
func (t Token) Encode() string {
	data := append(append(t.secret[:], t.cluster[:]...), strings.Join(t.Addresses, ",")...)
	data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
	return prefix + encoding.EncodeToString(data)
}

var (
	errNoToken = errors.New(`that is not a token: one begins with ` + prefix +
		`, and "oncelog invite" prints it`)
	errMistyped = errors.New("the token is mistyped or incomplete: copy all of it again")
)

// ParseToken reverses Encode. It ignores case, quotes, and the white space of a wrapped line.
func ParseToken(text string) (t Token, err error) {
	text = strings.Trim(strings.ToLower(strings.Join(strings.Fields(text), "")), "\ufeff\"'`“”‘’")
	text, ok := strings.CutPrefix(text, prefix)
	if !ok || len(text) > maxTokenLen {
		return t, errNoToken
	}
	data, err := encoding.DecodeString(text)
	end := len(data) - checksumLen
	if err != nil || end <= secretLen+clusterLen || encoding.EncodeToString(data) != text ||
		crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return t, errMistyped
	}
	t.secret = [secretLen]byte(data)
	t.cluster = [clusterLen]byte(data[secretLen:])
	t.Addresses = strings.Split(string(data[secretLen+clusterLen:end]), ",")
	for _, address := range t.Addresses {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return t, errMistyped
		}
	}
	return t, nil
}

// A Key is derived from a secret, which must be too random to guess.
type Key struct {
	signer   ed25519.PrivateKey
	Verifier Verifier
}

// A Verifier is what a node needs of a Key: the public key, and the key of its own proof.
type Verifier []byte

// NewKey returns the key of a secret.
func NewKey(secret string) Key {
	signer := ed25519.NewKeyFromSeed(mac([]byte(secret), []byte("caller")))
	return Key{signer, append(Verifier(signer.Public().(ed25519.PublicKey)),
		mac([]byte(secret), []byte("node"))...)}
}

// ID returns the public name of the key.
func (v Verifier) ID() string {
	sum := sha256.Sum256(v)
	return encoding.EncodeToString(sum[:])[:idLen]
}

func mac(key, message []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(message)
	return h.Sum(nil)
}
