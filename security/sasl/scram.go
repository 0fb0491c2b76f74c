package sasl

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"
	"time"
)

const (
	defaultIterations = 4096
	// maxScramMessage bounds what a login holds between its steps.
	maxScramMessage = 8 << 10
)

type scramHash struct {
	mechanism int8
	new       func() hash.Hash
}

func (h scramHash) sign(key []byte, text string) []byte {
	mac := hmac.New(h.new, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func (h scramHash) digest(data []byte) []byte {
	d := h.new()
	d.Write(data)
	return d.Sum(nil)
}

var scramHashes = map[string]scramHash{
	ScramSHA256: {1, sha256.New},
	ScramSHA512: {2, sha512.New},
}

var errMalformedScram = errors.New("malformed SCRAM message")

// scramServer is one SCRAM mechanism of a listener.
type scramServer struct {
	hash        scramHash
	credentials Credentials
	tokens      cache[Credential] // by the token's password
	hasher      hasher
}

// scramLogin is a login between its two steps. As in Kafka, the credential of the first step
// counts, even if the password changes meanwhile.
type scramLogin struct {
	hash               scramHash
	credential         Credential
	transcript         string // the first two messages, as the proof covers them
	binding            string // the first attribute of the final message
	clientNonce, nonce string // the second begins with the first
	identity           Identity
	denied             error // if set, the peer got a decoy, and fails with this error at the proof
}

// login answers the client-first message of RFC 5802.
func (s *scramServer) login(ctx context.Context, message string) (outcome, error) {
	if len(message) > maxScramMessage {
		return outcome{}, errMalformedScram
	}
	fields := strings.Split(message, ",")
	if len(fields) < 4 || fields[0] != "n" {
		return outcome{}, errMalformedScram
	}
	name, named := scramName(fields[2], "n=")
	id, identified := scramName(cmp.Or(fields[1], "a="), "a=")
	nonce, ok := strings.CutPrefix(fields[3], "r=")
	if !named || !identified || !ok || nonce == "" {
		return outcome{}, errMalformedScram
	} else if id != "" && id != name {
		return outcome{}, errAuthorizationID
	}
	byToken := slices.ContainsFunc(fields[4:], func(extension string) bool {
		return strings.EqualFold(extension, "tokenauth=true")
	})
	l := &scramLogin{hash: s.hash, clientNonce: nonce, nonce: nonce + rand.Text()}
	l.credential = decoy(s.credentials, s.hash, name) // for known users too, to take the same time
	if byToken {
		l.credential, l.identity, l.denied = s.token(ctx, name, l.credential)
	} else if actual, ok := s.credentials.Scram(name, s.hash.mechanism); ok {
		l.credential, l.identity = actual, Identity{User: name}
	} else {
		l.denied = wrongPassword(name, false)
	}
	reply := fmt.Sprintf("r=%s,s=%s,i=%d", l.nonce,
		base64.StdEncoding.EncodeToString(l.credential.Salt), l.credential.Iterations)
	l.binding = "c=" + base64.StdEncoding.EncodeToString([]byte("n,"+fields[1]+","))
	l.transcript = strings.Join(fields[2:], ",") + "," + reply
	return outcome{reply: reply, next: l.finish}, nil
}

var scramEscapes = strings.NewReplacer("=2C", ",", "=3D", "=")

// scramName decodes an attribute that holds a name. Like Kafka, it does not apply SASLprep.
func scramName(attribute, prefix string) (string, bool) {
	name, ok := strings.CutPrefix(attribute, prefix)
	escapes := strings.Count(name, "=2C") + strings.Count(name, "=3D")
	return scramEscapes.Replace(name), ok && strings.Count(name, "=") == escapes
}

// token returns the credential of a delegation token, or a decoy and an error.
func (s *scramServer) token(
	ctx context.Context, id string, c Credential,
) (Credential, Identity, error) {
	// If this decoy had the salt of a user's decoy, a peer could compare them to learn which users
	// exist.
	c.Salt, c.Iterations = expand(s.credentials.Seed(), 24, "token", id), defaultIterations
	token, ok := s.credentials.Token(id)
	if !ok || len(token.HMAC) == 0 || !time.Now().Before(token.Expiry) {
		return c, Identity{}, errors.New("unknown or expired delegation token")
	}
	password := base64.StdEncoding.EncodeToString(token.HMAC)
	derived, ok := s.tokens.get(password)
	if !ok {
		var err error
		if derived, err = s.hasher.derive(ctx, s.hash, password, c); err != nil {
			return c, Identity{}, err
		}
		s.tokens.put(password, derived)
	}
	return derived, Identity{User: token.Owner, Expiry: token.Expiry, Token: true}, nil
}

// finish answers the client-final message.
func (l *scramLogin) finish(_ context.Context, message string) (outcome, error) {
	if len(message) > maxScramMessage {
		return outcome{}, errMalformedScram
	}
	reply, wellFormed := l.verify(message)
	switch {
	case l.denied != nil:
		return outcome{}, l.denied
	case reply != "":
		return outcome{reply: reply, identity: l.identity}, nil
	case wellFormed && l.identity.Token:
		return outcome{}, fmt.Errorf("wrong HMAC for a delegation token of %.64q", l.identity.User)
	case wellFormed:
		return outcome{}, wrongPassword(l.identity.User, true)
	}
	return outcome{}, errMalformedScram
}

// verify returns the server-final message if the proof is right. librdkafka before 2.6.1 repeats
// its nonce. Its proof still covers the server's nonce, so it cannot be reused.
func (l *scramLogin) verify(message string) (reply string, wellFormed bool) {
	fields, c := strings.Split(message, ","), l.credential
	last := len(fields) - 1
	encoded, ok := strings.CutPrefix(fields[last], "p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if last < 2 || !ok || err != nil || len(proof) != l.hash.new().Size() ||
		fields[0] != l.binding ||
		fields[1] != "r="+l.nonce && fields[1] != "r="+l.clientNonce+l.nonce {
		return "", false
	}
	signed := l.transcript + "," + strings.Join(fields[:last], ",")
	clientKey := l.hash.sign(c.StoredKey, signed)
	subtle.XORBytes(clientKey, clientKey, proof)
	if !hmac.Equal(l.hash.digest(clientKey), c.StoredKey) {
		return "", true
	}
	return "v=" + base64.StdEncoding.EncodeToString(l.hash.sign(c.ServerKey, signed)), true
}
