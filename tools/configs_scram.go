package tools

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// scramMechanisms are the mechanisms 1 and 2 of the protocol (KIP-554).
var scramMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}

func isSCRAMMechanism(key string) bool { return slices.Contains(scramMechanisms, key) }

func describeCredentials(ctx context.Context, c *command, user entity) error {
	var req kmsg.DescribeUserSCRAMCredentialsRequest
	if !user.all {
		req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user.name}}
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err := codeError(r.ErrorCode, r.ErrorMessage)
		if errors.Is(err, kerr.ResourceNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		var credentials []string
		for i, name := range scramMechanisms {
			for _, info := range r.CredentialInfos {
				if int(info.Mechanism) == i+1 {
					credentials = append(credentials,
						fmt.Sprintf("%s=iterations=%d", name, info.Iterations))
				}
			}
		}
		c.printf("SCRAM credential configs for user-principal '%s' are %s\n",
			r.User, strings.Join(credentials, ", "))
	}
	return codeError(resp.ErrorCode, resp.ErrorMessage)
}

func alterCredentials(
	ctx context.Context, c *command, entities []entity, changes map[string]*string,
) error {
	user := entities[0]
	if len(entities) > 1 || user.quota != "user" || user.name == "" {
		return usagef("SCRAM credentials can only be altered for one named user")
	}
	return c.alterCredentials(ctx, user.name, changes)
}

// alterCredentials sends one request per mechanism, because a request may name a user only once.
func (c *client) alterCredentials(
	ctx context.Context, user string, changes map[string]*string,
) error {
	requests := make([]kmsg.AlterUserSCRAMCredentialsRequest, len(changes))
	for i, key := range sortedKeys(changes) {
		switch mechanism := int8(slices.Index(scramMechanisms, key) + 1); {
		case mechanism == 0:
			return usagef("Cannot alter both quota and SCRAM credential configs simultaneously")
		case changes[key] == nil:
			requests[i].Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				{Name: user, Mechanism: mechanism},
			}
		default:
			credential, err := newCredential(user, mechanism, *changes[key])
			if err != nil {
				return usagef("Invalid credential property %s: %v", key, err)
			}
			requests[i].Upsertions = append(requests[i].Upsertions, credential)
		}
	}
	for _, req := range requests {
		resp, err := req.RequestWith(ctx, c)
		if err != nil || len(resp.Results) == 0 {
			return cmp.Or(err, errIncomplete)
		}
		if err := codeError(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage); err != nil {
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
