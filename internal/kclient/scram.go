package kclient

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterCredentials sends one request per mechanism, because a request may name a user only once.
func (c *Client) AlterCredentials(
	ctx context.Context, user string, changes map[string]*string,
) error {
	requests := make([]kmsg.AlterUserSCRAMCredentialsRequest, len(changes))
	for i, key := range slices.Sorted(maps.Keys(changes)) {
		switch mechanism := int8(slices.Index(SCRAMMechanisms, key) + 1); {
		case mechanism == 0:
			return Usagef("Cannot alter both quota and SCRAM credential configs simultaneously")
		case changes[key] == nil:
			requests[i].Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				{Name: user, Mechanism: mechanism},
			}
		default:
			credential, err := newCredential(user, mechanism, *changes[key])
			if err != nil {
				return Usagef("Invalid credential property %s: %v", key, err)
			}
			requests[i].Upsertions = append(requests[i].Upsertions, credential)
		}
	}
	for _, req := range requests {
		resp, err := req.RequestWith(ctx, c)
		if err != nil || len(resp.Results) == 0 {
			return cmp.Or(err, ErrIncomplete)
		}
		if err := CodeError(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

// newCredential salts the password in spec. Its errors do not contain the password.
func newCredential(
	user string, mechanism int8, spec string,
) (u kmsg.AlterUserSCRAMCredentialsRequestUpsertion, err error) {
	syntax := regexp.MustCompile(`^(?:iterations=(?:-1|(\d+)),)?password=(.+)$`)
	parts := syntax.FindStringSubmatch(spec)
	if parts == nil {
		return u, errors.New("expected [iterations=N,password=P] or [password=P]")
	}
	iterations, err := strconv.Atoi(cmp.Or(parts[1], "4096"))
	if err != nil || iterations < 4096 || iterations > 16384 {
		return u, errors.New("iterations must be between 4096 and 16384")
	}
	hash := sha256.New
	if mechanism == 2 {
		hash = sha512.New
	}
	u.Name = user
	u.Mechanism = mechanism
	u.Iterations = int32(iterations)
	u.Salt = []byte(rand.Text())
	u.SaltedPassword, err = pbkdf2.Key(hash, parts[2], u.Salt, iterations, hash().Size())
	return u, err
}

// SCRAMMechanisms are the mechanisms 1 and 2 of the protocol (KIP-554).
var SCRAMMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}
