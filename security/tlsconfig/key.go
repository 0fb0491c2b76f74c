package tlsconfig

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
)

// Encryption schemes of PKCS #8 keys. OpenSSL writes PBES2 by default, but Kafka on Java 17 reads
// only the older ones, which package pkcs8 lacks.
const (
	pbes2      = "1.2.840.113549.1.5.13"
	pbeMD5DES  = "1.2.840.113549.1.5.3"
	pbeSHARC4  = "1.2.840.113549.1.12.1.1"
	pbeSHA3DES = "1.2.840.113549.1.12.1.3"

	maxIterations = 5_000_000 // as in Java
)

var errScheme = errors.New("the key's encryption is not supported: convert it with " +
	"openssl pkcs8 -topk8 -v2 aes256")

// parseKey parses an unencrypted key in PKCS #8, PKCS #1 or SEC 1 form.
func parseKey(der []byte) (any, error) {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return nil, errKeyType
}

// decryptKey parses an encrypted PKCS #8 key.
func decryptKey(der []byte, password string) (any, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return nil, errKeyType
	}
	var key any
	var err error
	if info.Scheme.Algorithm.String() == pbes2 {
		key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
		if err != nil && strings.Contains(err.Error(), "unsupported") {
			return nil, errScheme
		}
	} else {
		plain := slices.Clone(info.Data)
		if err := decryptPBES1(info.Scheme, plain, password); err != nil {
			return nil, err
		}
		key, err = x509.ParsePKCS8PrivateKey(plain) // ignores the padding
	}
	if err != nil {
		return nil, errKeyPassword
	}
	return key, nil
}

type pbeParameters struct {
	Salt       []byte
	Iterations int
}

// decryptPBES1 decrypts data in place. The ciphers' constructors fail only for a wrong key size.
func decryptPBES1(scheme pkix.AlgorithmIdentifier, data []byte, password string) error {
	var p pbeParameters
	_, err := asn1.Unmarshal(scheme.Parameters.FullBytes, &p)
	if err != nil || p.Iterations < 1 || p.Iterations > maxIterations {
		return errScheme
	}
	const forKey, forIV = 1, 2
	switch scheme.Algorithm.String() {
	case pbeSHA3DES:
		block, _ := des.NewTripleDESCipher(p.derive(password, forKey, 24))
		cipher.NewCBCDecrypter(block, p.derive(password, forIV, 8)).CryptBlocks(data, data)
	case pbeSHARC4:
		stream, _ := rc4.NewCipher(p.derive(password, forKey, 16))
		stream.XORKeyStream(data, data)
	case pbeMD5DES:
		sum := md5.Sum(append([]byte(password), p.Salt...))
		for range p.Iterations - 1 {
			sum = md5.Sum(sum[:])
		}
		block, _ := des.NewCipher(sum[:8])
		cipher.NewCBCDecrypter(block, sum[8:]).CryptBlocks(data, data)
	default:
		return errScheme
	}
	return nil
}

// derive is the key derivation of RFC 7292, appendix B.2, with SHA-1.
func (p pbeParameters) derive(password string, purpose byte, size int) []byte {
	const v = sha1.BlockSize
	fill := func(b []byte) []byte { return bytes.Repeat(b, v)[:(len(b)+v-1)/v*v] }
	wide, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(password+"\x00")))
	input := slices.Concat(fill([]byte{purpose}), fill(p.Salt), fill(wide))
	var out []byte
	for len(out) < size {
		sum := sha1.Sum(input)
		for range p.Iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		for block := range slices.Chunk(input[v:], v) {
			for i, carry := v-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return out[:size]
}
