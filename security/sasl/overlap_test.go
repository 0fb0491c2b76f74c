package sasl

import (
	"regexp"
	"strings"
	"testing"
)

// twoPasswords gives the users of a store their previous passwords too.
type twoPasswords struct {
	*store
	previous *store
}

func (s twoPasswords) PreviousScram(user string, mechanism int8) (Credential, bool) {
	return s.previous.Scram(user, mechanism)
}

// newOverlap returns credentials in which alice has changed her password from secret to "new".
func newOverlap() twoPasswords {
	users := twoPasswords{newStore(), newStore("alice")}
	users.set("alice", "new")
	return users
}

func TestBothPasswordsWorkDuringAnOverlap(t *testing.T) {
	for mechanism, hash := range scramHashes {
		users := newOverlap()
		s := serveAll(users)
		stores := map[string]*store{secret: users.previous, "new": users.store}
		for password, proved := range stores {
			w := &wire{server: s}
			expectError(t, mechanism, w.login(mechanism, "username=alice password="+password), "")
			want, _ := proved.Scram("alice", hash.mechanism)
			if w.Identity().StoredKey != string(want.StoredKey) {
				t.Errorf("%s: the login names another password than the one proved", mechanism)
			}
		}
		err := (&wire{server: s}).login(mechanism, "username=alice password=third")
		expectError(t, "a third password", err, invalid)
		clear(users.previous.users)
		err = (&wire{server: s}).login(mechanism, "username=alice password="+secret)
		expectError(t, "after the overlap", err, invalid)
	}
}

// The library checks only the current password, so its other checks must count for the previous.
func TestPreviousPasswordNeedsAnUnchangedMessage(t *testing.T) {
	s := serveAll(newOverlap())
	for pattern, with := range map[string]string{
		`c=biws`: "c=eSws", `,r=.`: ",r=~", `,p=`: ",a=b,p=", `,p=.*`: ",p=AAAA", `.*,p=`: "p=",
	} {
		w := &wire{server: s, edit: func(step int, message string) string {
			if step == 3 {
				return regexp.MustCompile(pattern).ReplaceAllString(message, with)
			}
			return message
		}}
		expectError(t, pattern, w.login(ScramSHA256, "username=alice password="+secret), invalid)
	}
}

func FuzzProofDuringAnOverlap(f *testing.F) {
	s := serveAll(newOverlap())
	f.Add("c=biws,r=NONCE,p=" + strings.Repeat("A", 43) + "=")
	f.Add("c=biws,r=aNONCE,p=" + strings.Repeat("A", 43) + "=")
	f.Add("c=biws,r=NONCE,a=b,p=,p=")
	f.Fuzz(func(t *testing.T, final string) {
		e := s.Start(ScramSHA256)
		reply, _, err := e.Step(t.Context(), []byte("n,,n=alice,r=a"))
		expectError(t, "the first message", err, "")
		nonce, _, _ := strings.Cut(strings.TrimPrefix(string(reply), "r="), ",")
		_, done, err := e.Step(t.Context(), []byte(strings.Replace(final, "NONCE", nonce, 1)))
		if err == nil || done || e.Identity().User != "" {
			t.Fatalf("logged in without a password: %v, %+v", err, e.Identity())
		}
	})
}
