package login

import (
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/clock"
	"oncelog/internal/credentials"
	"oncelog/security"
	"oncelog/security/sasl"
)

const userPrefix = "User:"

// users implements sasl.Credentials on the current metadata image.
type users struct {
	image       func() *cluster.Image
	tokenSecret string // empty if tokens are off
	seed        []byte
	clock       *clock.Clock
	node        *credentials.Store // may be nil
	round       atomic.Int64       // see Listeners.EndSessions
}

func (c *users) Scram(user string, mechanism int8) (sasl.Credential, bool) {
	if c.node != nil && credentials.IsCommandUser(user) {
		credential, valid := c.node.CommandCredential(user)
		return sasl.Credential(credential), valid && mechanism == cluster.ScramSHA512
	}
	u := c.image().ScramUser(user)
	if u == nil {
		return sasl.Credential{}, false
	}
	credential, ok := u.Credentials[mechanism]
	return sasl.Credential(credential), ok
}

func (c *users) PreviousScram(user string, mechanism int8) (sasl.Credential, bool) {
	overlap := c.image().Overlap(user)
	if overlap == nil || !c.clock.Now().Before(overlap.Until) {
		return sasl.Credential{}, false
	}
	credential, ok := overlap.Credentials[mechanism]
	return sasl.Credential(credential), ok
}

func (c *users) AllScram(mechanism int8) iter.Seq[sasl.Credential] {
	return func(yield func(sasl.Credential) bool) {
		for u := range c.image().ScramUsers() {
			if found, ok := u.Credentials[mechanism]; ok && !yield(sasl.Credential(found)) {
				return
			}
		}
	}
}

func (c *users) Token(id string) (sasl.Token, bool) {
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

func (c *users) Seed() []byte { return c.seed }
