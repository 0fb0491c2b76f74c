package login

import (
	"iter"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/internal/clock"
	"oncelog/security"
	"oncelog/security/sasl"
)

const userPrefix = "User:"

// credentials implements sasl.Credentials on the current metadata image.
type credentials struct {
	image       func() *cluster.Image
	tokenSecret string // empty if tokens are off
	seed        []byte
	clock       *clock.Clock
}

func (c *credentials) Scram(user string, mechanism int8) (sasl.Credential, bool) {
	u := c.image().ScramUser(user)
	if u == nil {
		return sasl.Credential{}, false
	}
	credential, ok := u.Credentials[mechanism]
	return sasl.Credential(credential), ok
}

func (c *credentials) AllScram(mechanism int8) iter.Seq[sasl.Credential] {
	return func(yield func(sasl.Credential) bool) {
		for u := range c.image().ScramUsers() {
			if found, ok := u.Credentials[mechanism]; ok && !yield(sasl.Credential(found)) {
				return
			}
		}
	}
}

func (c *credentials) Token(id string) (sasl.Token, bool) {
	t := c.image().DelegationToken(id)
	if t == nil || c.tokenSecret == "" {
		return sasl.Token{}, false
	}
	owner, isUser := strings.CutPrefix(t.Owner, userPrefix)
	return sasl.Token{
		Owner:  owner,
		HMAC:   security.TokenHMAC(c.tokenSecret, id),
		Expiry: time.UnixMilli(t.ExpiryMillis).Add(-c.clock.Offset()), // in real time
	}, isUser
}

func (c *credentials) Seed() []byte { return c.seed }
