package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"
)

// plainUsers holds digests of the passwords, so that a comparison does not reveal their length.
type plainUsers map[string][sha256.Size]byte

func newPlainUsers(options map[string]string) plainUsers {
	users := plainUsers{}
	for key, password := range options {
		if name, ok := strings.CutPrefix(key, "user_"); ok && name != "" && password != "" {
			users[name] = sha256.Sum256([]byte(password))
		}
	}
	return users
}

func (u plainUsers) check(user, password string) (ok, known bool) {
	want, known := u[user]
	got := sha256.Sum256([]byte(password))
	return hmac.Equal(got[:], want[:]) && known, known
}

// login checks the message of RFC 4616.
func (u plainUsers) login(_ context.Context, message string) (outcome, error) {
	fields := strings.SplitN(message, "\x00", 4)
	if len(fields) != 3 {
		text := fmt.Sprint("Invalid SASL/PLAIN response: expected 3 tokens, got ", len(fields))
		return outcome{}, &refusal{text, "malformed PLAIN message"}
	}
	authorizationID := fields[0]
	user := fields[1]
	password := fields[2]
	switch ok, known := u.check(user, password); {
	case user == "":
		return outcome{}, &refusal{"Authentication failed: username not specified", "no user name"}
	case password == "":
		return outcome{}, &refusal{"Authentication failed: password not specified", "no password"}
	case !ok:
		return outcome{}, &refusal{
			"Authentication failed: Invalid username or password",
			wrongPassword(user, known).Error(),
		}
	case authorizationID != "" && authorizationID != user:
		return outcome{}, errAuthorizationID
	}
	return outcome{identity: Identity{User: strings.Clone(user)}}, nil // not the password's memory
}
