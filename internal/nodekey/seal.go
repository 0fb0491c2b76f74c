package nodekey

import (
	"crypto/ecdh"
	"crypto/hpke"
)

const sealInfo = "oncelog secret"

// An Opener decrypts what [Seal] has encrypted for its recipient (RFC 9180).
type Opener struct{ private hpke.PrivateKey }

// NewOpener derives an opener from a secret of at least 32 random bytes.
func NewOpener(secret []byte) Opener {
	private, _ := hpke.DHKEM(ecdh.X25519()).DeriveKeyPair(secret) // X25519 accepts any input.
	return Opener{private}
}

// Opener returns the opener of the key's node.
func (k *Key) Opener() Opener { return NewOpener(k.derive("opener")) }

// Recipient returns the public half.
func (o Opener) Recipient() []byte { return o.private.PublicKey().Bytes() }

// Open decrypts a result of Seal.
func (o Opener) Open(sealed []byte) ([]byte, error) {
	return hpke.Open(o.private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(sealInfo), sealed)
}

// Seal encrypts a secret for a recipient.
func Seal(recipient, secret []byte) ([]byte, error) {
	public, err := hpke.DHKEM(ecdh.X25519()).NewPublicKey(recipient)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(sealInfo), secret)
}
