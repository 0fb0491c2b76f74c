package objstore

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

const (
	keyBytes = 32
	// keyMark precedes the id of the key at the end of an encrypted object's name.
	keyMark = ".key-"
	// noKey, as the first key, turns encryption off on purpose.
	noKey = "none"

	makeKey = `make one with "openssl rand -base64 32"`
)

// A Keyring holds the keys that encrypt objects. It is immutable. The nil Keyring has none.
type Keyring struct {
	first string // an id, or "" for noKey
	keys  map[string][]byte
}

// ParseKeyring reads one key from each line that is not empty. A key may be in quotes, and # begins
// a comment. An error quotes no part of the text.
func ParseKeyring(text string) (*Keyring, error) {
	k := &Keyring{keys: map[string][]byte{}}
	first := true
	// Each file that went into a concatenation may have brought a byte order mark.
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		id, err := k.add(strings.Trim(line, `"'`))
		if err != nil {
			return nil, fmt.Errorf("line %d %w", i+1, err)
		}
		if first {
			k.first = id
		}
		first = false
	}
	if first {
		return nil, errors.New("it has no key: " + makeKey)
	}
	return k, nil
}

// add returns the id of a key, or "" for noKey.
func (k *Keyring) add(text string) (id string, err error) {
	if text == noKey {
		return "", nil
	}
	key := decodeKey(text)
	if key == nil {
		return "", fmt.Errorf("is no key of %d bytes in base64 or hex: %s", keyBytes, makeKey)
	}
	id = hex.EncodeToString(derive(key, "id")[:4])
	if other := k.keys[id]; other != nil && !bytes.Equal(other, key) {
		return "", fmt.Errorf("has the same id as an earlier key: replace the newer key, and %s",
			makeKey)
	}
	k.keys[id] = key
	return id, nil
}

func decodeKey(text string) []byte {
	for _, decode := range []func(string) ([]byte, error){
		hex.DecodeString, base64.RawStdEncoding.DecodeString, base64.RawURLEncoding.DecodeString,
	} {
		if key, err := decode(strings.TrimRight(text, "=")); err == nil && len(key) == keyBytes {
			return key
		}
	}
	return nil
}

func derive(key []byte, purpose string) []byte {
	derived, _ := hkdf.Key(sha256.New, key, nil, "oncelog "+purpose, keyBytes) // the size is valid
	return derived
}

// First returns the id of the key that encrypts, or "".
func (k *Keyring) First() string {
	if k == nil {
		return ""
	}
	return k.first
}

// Derive returns a secret for another purpose from each key, and first that of the key which
// encrypts. That one is nil if no key does.
func (k *Keyring) Derive(purpose string) [][]byte {
	secrets := [][]byte{nil}
	if k == nil {
		return secrets
	}
	for id, key := range k.keys {
		if id == k.first {
			secrets[0] = derive(key, purpose)
		} else {
			secrets = append(secrets, derive(key, purpose))
		}
	}
	return secrets
}

// Check returns an error unless k has the key with an id, or that is "".
func (k *Keyring) Check(id string) error {
	if id == "" || k != nil && k.keys[id] != nil {
		return nil
	}
	return fmt.Errorf("%w: it is encrypted with the key %.16s, so add that to the file that "+
		"--key-file or remote.log.storage.key.file names", ErrLasting, id)
}

// KeySuffix returns what ends the name of an object that the key with an id encrypts. The id ""
// stands for no encryption.
func KeySuffix(id string) string {
	if id == "" {
		return ""
	}
	return keyMark + id
}

// KeyID returns the id of the key that encrypts the object with a name, or "".
func KeyID(name string) string {
	at := strings.LastIndex(name, keyMark)
	if at < 0 || strings.Contains(name[at:], "/") {
		return ""
	}
	return name[at+len(keyMark):]
}

// cipherOf returns the cipher of an object, or nil if that is not encrypted. Its key is derived
// from the name, so no object can stand in for another.
func (k *Keyring) cipherOf(name string) (cipher.AEAD, error) {
	id := KeyID(name)
	if id == "" {
		return nil, nil
	}
	if err := k.Check(id); err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derive(k.keys[id], "object "+name))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}
