package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
	_ "crypto/sha1" // for hashes
	_ "crypto/sha256"
	_ "crypto/sha3"
	_ "crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"unicode/utf16"
)

// Password-based encryption, as in PKCS #5 and PKCS #12.
const (
	pbes2     = "1.2.840.113549.1.5.13"
	pbeMD5DES = "1.2.840.113549.1.5.3"
	pbeSHA    = "1.2.840.113549.1.12.1." // followed by the number of the cipher
	pbkdf2OID = "1.2.840.113549.1.5.12"

	maxIterations = 5_000_000 // as in Java

	// nullPassword means no password, as in Java. An empty password differs: it is encoded as two
	// zero bytes.
	nullPassword = "\x00"

	forKey = 1
	forIV  = 2
	forMAC = 3
)

var errScheme = errors.New("the encryption is not supported: convert it with " +
	"openssl pkcs8 -topk8 -v2 aes256, or keytool -importkeystore")

// hashes has the identifiers of the digests, and of their HMACs.
var hashes = map[string]crypto.Hash{
	"1.2.840.113549.2.5": crypto.MD5, "1.3.14.3.2.26": crypto.SHA1,
	"2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384,
	"2.16.840.1.101.3.4.2.3": crypto.SHA512, "2.16.840.1.101.3.4.2.4": crypto.SHA224,
	"2.16.840.1.101.3.4.2.5": crypto.SHA512_224, "2.16.840.1.101.3.4.2.6": crypto.SHA512_256,
	"2.16.840.1.101.3.4.2.8": crypto.SHA3_256, "2.16.840.1.101.3.4.2.10": crypto.SHA3_512,

	"1.2.840.113549.2.7": crypto.SHA1, "1.2.840.113549.2.8": crypto.SHA224,
	"1.2.840.113549.2.9": crypto.SHA256, "1.2.840.113549.2.10": crypto.SHA384,
	"1.2.840.113549.2.11": crypto.SHA512, "1.2.840.113549.2.12": crypto.SHA512_224,
	"1.2.840.113549.2.13": crypto.SHA512_256,
}

// decrypt returns the plain text with its padding, which parsers ignore. A wrong password gives
// garbage. The ciphers' constructors fail only for a wrong key size.
func decrypt(scheme pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	var block cipher.Block
	var iv []byte
	var p pbeParameters
	name := scheme.Algorithm.String()
	plain := make([]byte, len(data))
	if name != pbes2 && (unmarshalBER(scheme.Parameters.FullBytes, &p) != nil || !p.valid()) {
		return nil, errScheme
	}
	key := func(size int) []byte {
		iv = p.derive(crypto.SHA1, password, forIV, 8)
		return p.derive(crypto.SHA1, password, forKey, size)
	}
	switch number := strings.TrimPrefix(name, pbeSHA); number {
	case pbes2:
		block, iv = openPBES2(scheme, password)
	case pbeMD5DES:
		sum := md5.Sum(append([]byte(password), p.Salt...))
		for range p.Iterations - 1 {
			sum = md5.Sum(sum[:])
		}
		block, _ = des.NewCipher(sum[:8])
		iv = sum[8:]
	case "1", "2":
		stream, _ := rc4.NewCipher(key(map[string]int{"1": 16, "2": 5}[number]))
		stream.XORKeyStream(plain, data)
		return plain, nil
	case "3":
		block, _ = des.NewTripleDESCipher(key(24))
	case "4":
		two := key(16)
		block, _ = des.NewTripleDESCipher(slices.Concat(two, two[:8]))
	case "5":
		block = newRC2(key(16))
	case "6":
		block = newRC2(key(5))
	}
	if block == nil {
		return nil, errScheme
	}
	if len(iv) != block.BlockSize() || len(data)%len(iv) != 0 {
		return nil, errFormat
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	return plain, nil
}

type pbes2Parameters struct{ Derivation, Scheme pkix.AlgorithmIdentifier }

// openPBES2 returns a nil block for an unknown scheme.
func openPBES2(scheme pkix.AlgorithmIdentifier, password string) (block cipher.Block, iv []byte) {
	var p pbes2Parameters
	if unmarshalBER(scheme.Parameters.FullBytes, &p) != nil {
		return nil, nil
	}
	size := 24
	open := des.NewTripleDESCipher
	if name := p.Scheme.Algorithm.String(); name != "1.2.840.113549.3.7" {
		sizes := map[string]int{"2": 16, "22": 24, "42": 32}
		size = sizes[strings.TrimPrefix(name, "2.16.840.1.101.3.4.1.")]
		open = aes.NewCipher
	}
	if key, err := p.derive(password, size); size > 0 && err == nil {
		block, _ = open(key)
	}
	return block, p.Scheme.Parameters.Bytes
}

// derive runs PBKDF2. A size of 0 stands for that of the parameters.
func (p pbes2Parameters) derive(password string, size int) ([]byte, error) {
	var d struct {
		Salt       []byte
		Iterations int
		Size       int                      `asn1:"optional"`
		Function   pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	_, err := asn1.Unmarshal(p.Derivation.Parameters.FullBytes, &d)
	hash := hashes[cmp.Or(d.Function.Algorithm.String(), "1.2.840.113549.2.7")]
	size = cmp.Or(size, d.Size)
	if err != nil || p.Derivation.Algorithm.String() != pbkdf2OID ||
		hash == 0 || size > 128 || !(pbeParameters{Iterations: d.Iterations}).valid() {
		return nil, errScheme
	}
	return pbkdf2.Key(hash.New, password, d.Salt, d.Iterations, size)
}

type pbeParameters struct {
	Salt       []byte
	Iterations int
}

func (p pbeParameters) valid() bool { return p.Iterations >= 1 && p.Iterations <= maxIterations }

// derive is the key derivation of RFC 7292, appendix B.2.
func (p pbeParameters) derive(hash crypto.Hash, password string, purpose byte, size int) []byte {
	h := hash.New()
	v := h.BlockSize()
	fill := func(b []byte) []byte { return bytes.Repeat(b, v/max(len(b), 1)+2)[:(len(b)+v-1)/v*v] }
	wide, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(password+"\x00")))
	if password == nullPassword {
		wide = nil
	}
	input := slices.Concat(fill([]byte{purpose}), fill(p.Salt), fill(wide))
	var out []byte
	for len(out) < size {
		sum := slices.Clone(input)
		for range p.Iterations {
			h.Reset()
			h.Write(sum)
			sum = h.Sum(sum[:0])
		}
		out = append(out, sum...)
		for block := range slices.Chunk(input[v:], v) {
			carry := 1
			for i := v - 1; i >= 0; i-- {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i] = byte(carry)
				carry = carry >> 8
			}
		}
	}
	return out[:size]
}
