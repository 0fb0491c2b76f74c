package nodekey

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"math/big"
	"slices"
	"time"
)

// maxChain bounds a chain, and so the changes of keys that a node may miss.
const maxChain = 32

// A Key is a node's private key with its chain.
type Key struct {
	private ed25519.PrivateKey
	chain   [][]byte // in DER, with the key's own certificate first
}

// New returns a random key that vouches for itself.
func New() *Key {
	_, private, _ := ed25519.GenerateKey(nil) // The system's source never fails.
	k := &Key{private: private}
	k.chain, _ = k.Endorse(k.Public(), Pins{}) // The key has the right size.
	return k
}

// Parse reverses [Key.Encode].
func Parse(text []byte) (*Key, error) {
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	private, ok := pair.PrivateKey.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("it is no Ed25519 key")
	}
	return &Key{private, pair.Certificate}, nil
}

// Encode returns the key and its chain as PEM.
func (k *Key) Encode() []byte {
	der, _ := x509.MarshalPKCS8PrivateKey(k.private) // Every Ed25519 key can be marshaled.
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	for _, link := range k.chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: link})...)
	}
	return text
}

// Public returns the key that the metadata pins.
func (k *Key) Public() []byte { return k.private.Public().(ed25519.PublicKey) }

// ID returns a short name for a public key or a certificate.
func ID(public []byte) string {
	sum := sha256.Sum256(public)
	return hex.EncodeToString(sum[:8])
}

func (k *Key) derive(purpose string) []byte {
	derived, _ := hkdf.Key(sha256.New, k.private.Seed(), nil, "oncelog "+purpose, sha256.Size)
	return derived // The size is valid.
}

// Password returns the password with which the commands on the key's node log in. It does not
// reveal the key.
func (k *Key) Password() string { return hex.EncodeToString(k.derive("password")) }

// Endorse returns the chain for another key. Both keys must be pinned in the version of p.
func (k *Key) Endorse(public []byte, p Pins) ([][]byte, error) {
	if len(public) != ed25519.PublicKeySize {
		return nil, errors.New("the node's key is malformed")
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(p.Version),
		Subject:      pkix.Name{CommonName: ID(public), SerialNumber: p.Branch},
		NotBefore:    time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: ID(k.Public())}}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, ed25519.PublicKey(public),
		k.private)
	return slices.Concat([][]byte{der}, k.chain[:min(len(k.chain), maxChain-1)]), err
}

// WithChain returns the key with a result of [Key.Endorse].
func (k *Key) WithChain(chain [][]byte) (*Key, error) {
	return Parse((&Key{k.private, chain}).Encode())
}

// Pins are the keys of a cluster's nodes in one version.
type Pins struct {
	Version int64
	// Branch names a copy of the cluster that has gone on alone. Its versions count only there.
	Branch string
	Keys   [][]byte
}

// Has reports whether a key is pinned.
func (p Pins) Has(public []byte) bool {
	return slices.ContainsFunc(p.Keys, func(k []byte) bool { return bytes.Equal(k, public) })
}

// Admit reports whether a peer that has proved the first key of a chain is a node.
func (p Pins) Admit(chain []*x509.Certificate) bool {
	known := slices.IndexFunc(chain[:min(len(chain), maxChain)], func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(ed25519.PublicKey)
		return ok && p.Has(public)
	})
	if known <= 0 {
		return known == 0
	}
	if chain[known-1].SerialNumber.Cmp(big.NewInt(p.Version)) <= 0 {
		return false
	}
	// From the pinned key down, so that a stranger's chain costs one signature.
	for i := known; i > 0; i-- {
		signer, ok := chain[i].PublicKey.(ed25519.PublicKey)
		if !ok || chain[i-1].Subject.SerialNumber != p.Branch ||
			!ed25519.Verify(signer, chain[i-1].RawTBSCertificate, chain[i-1].Signature) {
			return false
		}
	}
	return true
}
