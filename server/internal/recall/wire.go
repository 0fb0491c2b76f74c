package recall

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	maxMessageBytes = 1 << 10
	// callTimeout limits a whole call, at both ends.
	callTimeout = 5 * time.Second
)

type greeting struct {
	Member bool   `json:"member,omitempty"`
	Nonce  string `json:"nonce,omitempty"`
}

// A Call names the member whose address was dialed.
type Call struct {
	ClusterID string   `json:"clusterId"`
	NodeID    int32    `json:"nodeId"`
	Proofs    [][]byte `json:"proofs,omitempty"`
}

type answer struct {
	Stops     bool   `json:"stops"`
	ClusterID string `json:"clusterId,omitempty"` // a secured node tells no stranger
}

func (c *Call) proof(secret []byte, nonce string) []byte {
	h := hmac.New(sha256.New, secret)
	fmt.Fprintf(h, "oncelog recall %q %q %d", nonce, c.ClusterID, c.NodeID)
	return h.Sum(nil)
}

// proves reports whether the caller has one of the secrets.
func (c *Call) proves(secrets [][]byte, nonce string) bool {
	return slices.ContainsFunc(secrets, func(secret []byte) bool {
		want := c.proof(secret, nonce)
		return slices.ContainsFunc(c.Proofs, func(got []byte) bool { return hmac.Equal(got, want) })
	})
}

func write(w io.Writer, message any) error {
	data, _ := json.Marshal(message) // every message encodes
	_, err := w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(data))), data...))
	return err
}

func read(r io.Reader, message any) error {
	var header [2]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint16(header[:])
	if size > maxMessageBytes {
		return fmt.Errorf("a message has %d bytes, the limit is %d", size, maxMessageBytes)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return json.Unmarshal(data, message)
}
