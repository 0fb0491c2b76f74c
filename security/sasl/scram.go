package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/xdg-go/scram"
)

const (
	defaultIterations = 4096
	// maxScramMessage bounds what a login holds between its steps.
	maxScramMessage = 8 << 10
)

type scramHash struct {
	mechanism int8
	new       scram.HashGeneratorFcn
}

var scramHashes = map[string]scramHash{
	ScramSHA256: {1, scram.SHA256},
	ScramSHA512: {2, scram.SHA512},
}

var errMalformedScram = errors.New("malformed SCRAM message")

func (c Credential) stored() scram.StoredCredentials {
	return scram.StoredCredentials{
		KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: int(c.Iterations)},
		StoredKey:  c.StoredKey,
		ServerKey:  c.ServerKey,
	}
}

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
	conversation *scram.ServerConversation
	hash         scramHash
	credentials  []Credential // the first is that of the conversation
	transcript   string       // the first two messages, as the proof covers them
	doubled      string       // the final message up to the proof, with the client's nonce twice
	identity     Identity
	denied       error // if set, the peer got a decoy, and fails with this error at the proof
}

// login answers the client-first message of RFC 5802.
func (s *scramServer) login(ctx context.Context, message string) (outcome, error) {
	if len(message) > maxScramMessage {
		return outcome{}, errMalformedScram
	}
	fields := strings.Split(message, ",")
	if len(fields) < 4 || fields[0] != "n" || len(fields[3]) <= len("r=") {
		return outcome{}, errMalformedScram
	}
	byToken := slices.ContainsFunc(fields[4:], func(extension string) bool {
		return strings.EqualFold(extension, "tokenauth=true")
	})
	l := &scramLogin{hash: s.hash}
	server, err := s.hash.new.NewServer(func(name string) (scram.StoredCredentials, error) {
		c := decoy(s.credentials, s.hash, name) // for known users too, to take the same time
		if byToken {
			c, l.identity, l.denied = s.token(ctx, name, c)
		} else if actual, ok := s.credentials.Scram(name, s.hash.mechanism); ok {
			c = actual
			l.identity = Identity{User: name}
		} else {
			l.denied = wrongPassword(name, false)
		}
		l.credentials = []Credential{c}
		if !byToken && l.denied == nil {
			l.credentials = withPrevious(s.credentials, name, s.hash.mechanism, c)
		}
		return c.stored(), nil
	})
	if err != nil {
		return outcome{}, err
	}
	l.conversation = server.WithNonceGenerator(rand.Text).NewConversation()
	reply, err := l.conversation.Step(message)
	if err != nil {
		return outcome{}, errMalformedScram
	}
	if id := l.conversation.AuthzID(); id != "" && id != l.conversation.Username() {
		return outcome{}, errAuthorizationID
	}
	nonces, _, _ := strings.Cut(strings.TrimPrefix(reply, "r="), ",")
	binding := base64.StdEncoding.EncodeToString([]byte("n," + fields[1] + ","))
	l.transcript = strings.Join(fields[2:], ",") + "," + reply
	l.doubled = "c=" + binding + "," + fields[3] + nonces
	return outcome{reply: reply, next: l.finish}, nil
}

// token returns the credential of a delegation token, or a decoy and an error.
func (s *scramServer) token(
	ctx context.Context, id string, c Credential,
) (Credential, Identity, error) {
	// If this decoy had the salt of a user's decoy, a peer could compare them to learn which users
	// exist.
	c.Salt = expand(s.credentials.Seed(), 24, "token", id)
	c.Iterations = defaultIterations
	token, ok := s.credentials.Token(id)
	if !ok || len(token.HMAC) == 0 || !time.Now().Before(token.Expiry) {
		return c, Identity{}, errors.New("unknown or expired delegation token")
	}
	password := base64.StdEncoding.EncodeToString(token.HMAC)
	derived, ok := s.tokens.get(password)
	if !ok {
		var err error
		derived, err = s.hasher.derive(ctx, s.hash, password, c)
		if err != nil {
			return c, Identity{}, err
		}
		s.tokens.put(password, derived)
	}
	return derived, Identity{User: token.Owner, Expiry: token.Expiry, Token: true, TokenID: id}, nil
}

// finish answers the client-final message.
func (l *scramLogin) finish(_ context.Context, message string) (outcome, error) {
	if len(message) > maxScramMessage {
		return outcome{}, errMalformedScram
	}
	reply, valid := l.verify(message)
	switch {
	case l.denied != nil:
		return outcome{}, l.denied
	case valid:
		return outcome{reply: reply, identity: l.identity}, nil
	case reply == scram.ErrInvalidProof && l.identity.Token:
		return outcome{}, fmt.Errorf("wrong HMAC for a delegation token of %.64q", l.identity.User)
	case reply == scram.ErrInvalidProof:
		return outcome{}, wrongPassword(l.identity.User, true)
	}
	return outcome{}, errMalformedScram
}

// verify checks the proof. librdkafka before 2.6.1 repeats its nonce, which the library refuses.
// That one form is checked here. Its proof still covers the server's nonce, so it cannot be reused.
func (l *scramLogin) verify(message string) (reply string, valid bool) {
	if !strings.HasPrefix(message, l.doubled+",p=") {
		reply, err := l.conversation.Step(message)
		if err == nil && l.conversation.Valid() {
			l.noteProved(l.credentials[0])
			return reply, true
		}
		// The library has checked the nonce and the binding before the proof.
		if reply != scram.ErrInvalidProof || len(l.credentials) == 1 {
			return reply, false
		}
	}
	proof := strings.LastIndex(message, ",p=")
	for _, c := range l.credentials {
		reply, valid = l.verifyProof(c, message[:proof], message[proof+len(",p="):])
		if valid {
			l.noteProved(c)
			break
		}
	}
	return reply, valid
}

func (l *scramLogin) noteProved(c Credential) {
	if !l.identity.Token {
		l.identity.StoredKey = string(c.StoredKey)
	}
}

func (l *scramLogin) verifyProof(c Credential, final, encoded string) (reply string, valid bool) {
	sign := func(key []byte) []byte {
		mac := hmac.New(l.hash.new, key)
		mac.Write([]byte(l.transcript + "," + final))
		return mac.Sum(nil)
	}
	digest := l.hash.new()
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(proof) != digest.Size() {
		return "", false
	}
	clientKey := sign(c.StoredKey)
	subtle.XORBytes(clientKey, clientKey, proof)
	digest.Write(clientKey)
	if !hmac.Equal(digest.Sum(nil), c.StoredKey) {
		return scram.ErrInvalidProof, false
	}
	return "v=" + base64.StdEncoding.EncodeToString(sign(c.ServerKey)), true
}
