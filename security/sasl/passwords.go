package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"strings"
	"sync"
	"time"
)

const (
	// hashPause is the pause after a hash, as a multiple of its duration. It limits a hasher to a
	// quarter of one core. maxHashPause keeps a process that was suspended from pausing for long.
	hashPause    = 3
	maxHashPause = 250 * time.Millisecond
	maxCached    = 4096
)

// Passwords checks passwords that arrive in the clear, as in HTTP basic authentication. It is safe
// for concurrent use.
type Passwords struct {
	credentials Credentials
	servers     []*Server
	hasher      hasher
	key         []byte
	verified    cache[[]byte] // by stored key: a keyed digest of that and its password
}

// NewPasswords accepts the SCRAM users of credentials and the PLAIN users of servers.
func NewPasswords(credentials Credentials, servers ...*Server) *Passwords {
	return &Passwords{credentials: credentials, servers: servers, key: []byte(rand.Text())}
}

// Check reports whether the password is the user's. Verified passwords are cached. Any other
// password is queued for hashing, and Check returns an error if ctx ends first.
func (p *Passwords) Check(ctx context.Context, user, password string) (bool, error) {
	if user == "" || password == "" {
		return false, nil
	}
	for _, s := range p.servers {
		if ok, _ := s.plain.check(user, password); ok {
			return true, nil
		}
	}
	hashes := [...]scramHash{scramHashes[ScramSHA256], scramHashes[ScramSHA512]}
	var stored [len(hashes)][]Credential
	digest := func(c Credential) []byte { return expand(p.key, 32, string(c.StoredKey), password) }
	for i, hash := range hashes {
		stored[i] = []Credential{decoy(p.credentials, hash, user)}
		if c, ok := p.credentials.Scram(user, hash.mechanism); ok {
			stored[i] = withPrevious(p.credentials, user, hash.mechanism, c)
		}
		for _, c := range stored[i] {
			if verified, _ := p.verified.get(string(c.StoredKey)); hmac.Equal(digest(c), verified) {
				return true, nil
			}
		}
	}
	for i, hash := range hashes {
		derived, err := p.hasher.derive(ctx, hash, password, stored[i][0])
		if err != nil {
			return false, err
		}
		for _, c := range stored[i] {
			if hmac.Equal(derived.StoredKey, c.StoredKey) {
				p.verified.put(string(c.StoredKey), digest(c))
				return true, nil
			}
		}
	}
	return false, nil
}

// hasher derives one credential at a time, in order of arrival. The zero value is ready for use.
type hasher struct {
	once sync.Once
	slot chan struct{}
}

func (h *hasher) acquire(ctx context.Context) (release func(), err error) {
	h.once.Do(func() { h.slot = make(chan struct{}, 1) })
	select {
	case h.slot <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	start := time.Now()
	return func() {
		time.AfterFunc(min(hashPause*time.Since(start), maxHashPause), func() { <-h.slot })
	}, nil
}

// derive returns the credential of a password with the salt and iterations of c. Like Kafka, it
// does not normalize the password.
func (h *hasher) derive(
	ctx context.Context, hash scramHash, password string, c Credential,
) (Credential, error) {
	release, err := h.acquire(ctx)
	if err != nil {
		return Credential{}, err
	}
	defer release()
	client, err := hash.new.NewClientUnprepped("", password, "")
	if err != nil {
		return Credential{}, err
	}
	keys, err := client.GetStoredCredentialsWithError(c.stored().KeyFactors)
	c.StoredKey = keys.StoredKey
	c.ServerKey = keys.ServerKey
	return c, err
}

// cache is a concurrent map that is cleared when it is full. The zero value is ready for use.
type cache[V any] struct {
	mu      sync.Mutex
	entries map[string]V
}

func (c *cache[V]) get(key string) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.entries[key]
	return v, ok
}

func (c *cache[V]) put(key string, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxCached {
		c.entries = map[string]V{}
	}
	c.entries[strings.Clone(key)] = v
}
