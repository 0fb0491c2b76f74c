package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// secret is a part of every password, so that expectError can look for it.
const secret = "s3cret"

var quiet = slog.New(slog.DiscardHandler)

type store struct {
	users  map[string][3]Credential // by mechanism
	tokens map[string]Token
}

func newStore(users ...string) *store {
	s := &store{map[string][3]Credential{}, map[string]Token{}}
	for _, user := range users {
		s.set(user, secret)
	}
	return s
}

func (s *store) set(user, password string) {
	var all [3]Credential
	for _, hash := range scramHashes {
		all[hash.mechanism], _ = new(hasher).derive(context.Background(), hash, password,
			Credential{Salt: []byte("SALT"), Iterations: defaultIterations})
	}
	s.users[user] = all
}

func (s *store) Scram(user string, mechanism int8) (Credential, bool) {
	c := s.users[user][mechanism]
	return c, c.Salt != nil
}

func (s *store) AllScram(mechanism int8) iter.Seq[Credential] {
	return func(yield func(Credential) bool) {
		for _, user := range slices.Sorted(maps.Keys(s.users)) {
			if c, ok := s.Scram(user, mechanism); ok && !yield(c) {
				return
			}
		}
	}
}

func (s *store) Token(id string) (Token, bool) {
	t, ok := s.tokens[id]
	return t, ok
}
func (s *store) Seed() []byte { return []byte("seed") }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// expectError expects no error if want is empty.
func expectError(t testing.TB, name string, err error, want string) {
	t.Helper()
	text := fmt.Sprint(err)
	if (err == nil) != (want == "") || !strings.Contains(text, want) ||
		strings.Contains(text, secret) {
		t.Errorf("%.200q: error %v, want %q", name, err, want)
	}
}

func load(mechanisms string, settings ...string) *config.Broker {
	cfg, _, err := config.Load(config.LoadOptions{
		Set: append([]string{"sasl.enabled.mechanisms=" + mechanisms}, settings...),
	})
	return must(cfg, err)
}

func jaas(mechanism, options string) string {
	return fmt.Sprintf("listener.name.l.%s.%s=%s required %s;",
		strings.ToLower(mechanism), jaasKey, loginModules[mechanism], options)
}

func serveAll(users Credentials) *Server {
	return must(NewServer(load("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		unsecuredKey+"=true", jaas(Plain, `user_pat="s3cret" user_empty=""`)), "L", users, quiet))
}

// wire connects a Client to a Server.
type wire struct {
	Exchange
	server    *Server
	mechanism string
	steps     int
	reason    error
	edit      func(step int, message string) string // sees requests and replies
}

func (w *wire) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if req, ok := req.(*kmsg.SASLHandshakeRequest); ok {
		resp := &kmsg.SASLHandshakeResponse{SupportedMechanisms: w.server.Mechanisms()}
		w.mechanism = req.Mechanism
		w.Exchange = w.server.Start(req.Mechanism)
		if w.Exchange ==
			nil {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return resp, nil
	}
	pass := func(message []byte) []byte {
		w.steps++
		if w.edit != nil {
			return []byte(w.edit(w.steps, string(message)))
		}
		return message
	}
	reply, _, err := w.Step(ctx, pass(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes))
	resp := &kmsg.SASLAuthenticateResponse{SASLAuthBytes: pass(reply)}
	w.reason = err
	if err != nil {
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		resp.ErrorMessage = new(Message(err, w.mechanism, false))
	}
	return resp, nil
}

func (w *wire) login(mechanism, options string) error {
	return Login(context.Background(), w, map[string]string{
		"sasl.mechanism": mechanism,
		jaasKey:          loginModules[mechanism] + " required " + options + ";",
	})
}

const invalid = "Authentication failed during authentication due to invalid credentials with " +
	"SASL mechanism "

var unsignedToken = must(claims{"sub": "s", "exp": 1e18}.unsigned())

// firstMessages has Kafka's answers, by mechanism and message. No text means no refusal.
var firstMessages = map[string]map[string]string{
	Plain: {
		"\x00pat\x00s3cret":    "",
		"pat\x00pat\x00s3cret": "",
		"x\x00pat\x00s3cret":   errAuthorizationID.message,
		"x\x00pat\x00s3cret2":  "Authentication failed: Invalid username or password",
		"\x00Pat\x00s3cret":    "Authentication failed: Invalid username or password",
		"\x00s3cret\x00pat":    "Authentication failed: Invalid username or password",
		"\x00\x00":             "Authentication failed: username not specified",
		"\x00empty\x00":        "Authentication failed: password not specified",
		"":                     "Invalid SASL/PLAIN response: expected 3 tokens, got 1",
		"\x00\x00\x00\x00\x00": "Invalid SASL/PLAIN response: expected 3 tokens, got 4",
	},
	ScramSHA256: {
		"n,a=alice,n=alice,r=abc,foo=bar": "",
		"n,a=bob,n=alice,r=abc":           errAuthorizationID.message,
		"y,,n=alice,r=abc":                invalid + ScramSHA256,
		"p=tls-unique,,n=alice,r=abc":     invalid + ScramSHA256,
		"n,,n=alice,r=":                   invalid + ScramSHA256,
		"n,,s3cret,r=abc":                 invalid + ScramSHA256,
	},
	OAuthBearer: {
		"n,a=s,\x01a=b\x01auth=bearer  " + unsignedToken + "\x01\x01": "",
		"n,a=x,\x01auth=Bearer " + unsignedToken + "\x01\x01": "Authentication failed: Client " +
			"requested an authorization id (x) that is different from the token's " +
			"principal name (s)",
		"n,,\x01auth=Bearer s3cret\x01":                 invalid + OAuthBearer,
		"y,,\x01auth=Bearer s3cret\x01\x01":             invalid + OAuthBearer,
		"n,,\x01auth=Basic s3cret\x01\x01":              invalid + OAuthBearer,
		"n,,\x01auth=Bearer a\x01a1=b\x01\x01":          invalid + OAuthBearer,
		"n,,\x01auth=Bearer a\x01auth=Bearer b\x01\x01": invalid + OAuthBearer,
		"n,,\x01a=b\x01\x01":                            invalid + OAuthBearer,
	},
}

func TestFirstMessages(t *testing.T) {
	s := serveAll(newStore("alice"))
	for mechanism, cases := range firstMessages {
		for message, want := range cases {
			_, _, err := s.Start(mechanism).Step(t.Context(), []byte(message))
			got := ""
			if err != nil {
				got = Message(err, mechanism, false)
			}
			if got != want || strings.Contains(fmt.Sprint(err), secret) {
				t.Errorf("%q: %q (%v), want %q", message, got, err, want)
			}
		}
	}
}

func FuzzExchange(f *testing.F) {
	s := serveAll(newStore("alice"))
	for _, cases := range firstMessages {
		for message := range cases {
			f.Add(message, "c=biws,r=NONCE,p="+strings.Repeat("A", 43)+"=")
		}
	}
	f.Add("n,,n=id,r=a,tokenauth=true", "c=biws,r=NONCE,p=")
	f.Add("n,,n=alice,r=a", "c=biws,r=aNONCE,p="+strings.Repeat("A", 43)+"=")
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, mechanism := range s.Mechanisms() {
			e := s.Start(mechanism)
			reply, done, _ := e.Step(t.Context(), []byte(first))
			if done && mechanism != OAuthBearer && !strings.HasSuffix(first, "\x00pat\x00s3cret") {
				t.Fatalf("%s: logged in without the password", mechanism)
			}
			nonce, _, _ := strings.Cut(strings.TrimPrefix(string(reply), "r="), ",")
			_, _, err := e.Step(t.Context(), []byte(strings.Replace(second, "NONCE", nonce, 1)))
			if err == nil || len(err.Error()) > 2000 || done != (e.Identity().User != "") {
				t.Fatalf("%s: second step: %v, %+v", mechanism, err, e.Identity())
			}
		}
	})
}

func TestScram(t *testing.T) {
	users := newStore("a,b=é")
	expiry := time.Now().Add(time.Hour)
	users.tokens["id"] = Token{"owner", []byte("mac"), expiry}
	users.tokens["old"] = Token{"owner", []byte("mac"), time.Now()}
	mac := " password=" + base64.StdEncoding.EncodeToString([]byte("mac"))
	s := serveAll(users)
	for mechanism := range scramHashes {
		for options, want := range map[string]Identity{
			`username="a,b=é" password=s3cret`:                {User: "a,b=é"},
			`username="a,b=é" password=s3cret2`:               {},
			`username="a,b=é" password=s3cret tokenauth=true`: {},
			"username=pat password=s3cret":                    {},
			"tokenauth=true username=id" + mac: {
				User: "owner", Expiry: expiry, Token: true, TokenID: "id",
			},
			"tokenauth=true username=id password=s3cret": {},
			"tokenauth=true username=old" + mac:          {},
			"username=id" + mac:                          {},
		} {
			w := &wire{server: s}
			message := ""
			if want.User == "" {
				message = invalid + mechanism
			}
			expectError(t, options, w.login(mechanism, options), message)
			if want.User != "" && !want.Token {
				stored, _ := users.Scram(want.User, scramHashes[mechanism].mechanism)
				want.StoredKey = string(stored.StoredKey)
			}
			if w.Identity() != want || w.steps != 4 {
				t.Errorf("%s: %+v after %d messages", options, w.Identity(), w.steps)
			}
		}
	}
	users.tokens["id"] = Token{"owner", []byte("other"), expiry}
	err := (&wire{server: s}).login(ScramSHA256, "tokenauth=true username=id"+mac)
	expectError(t, "the HMAC of another secret", err, invalid)
}

func TestScramWithChangedMessages(t *testing.T) {
	users := newStore("alice")
	s := serveAll(users)
	for _, c := range []struct {
		step                  int
		pattern, with, reason string
	}{
		{3, `r=(.*)(.{26}),p`, "r=$1$1$2,p", "wrong password"},
		{3, `,p=.*`, ",p=AAAA", "malformed"},
		{3, `.,p`, "!,p", "malformed"},
		{3, `c=biws`, "c=eSws", "malformed"},
		{3, `.*,p=`, "p=", "malformed"},
		{3, `,p=`, ",a=b,p=", "wrong password"},
		{1, `n=alice`, "n=ali=ce", "malformed"},
		{1, `n=alice`, "m=a,n=alice", "malformed"},
		{1, `^n,,`, "n,x,", "malformed"},
		{1, `$`, ",a=b", "wrong password"},
		{1, `$`, strings.Repeat("a", maxScramMessage), "malformed"},
		{4, `v=.{8}`, "v=AAAAAAAA", ""},
	} {
		w := &wire{server: s, edit: func(step int, message string) string {
			if step == c.step {
				return regexp.MustCompile(c.pattern).ReplaceAllString(message, c.with)
			}
			return message
		}}
		err := w.login(ScramSHA256, "username=alice password=s3cret")
		expectError(t, c.with, w.reason, c.reason)
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("%s: the client reports %v", c.pattern, err)
		}
	}
	w := &wire{server: s, edit: func(step int, message string) string {
		if step == 2 {
			users.set("alice", "new")
		}
		return message
	}}
	for _, want := range []string{"", invalid} {
		expectError(t, "new password", w.login(ScramSHA256, "username=alice password=s3cret"), want)
	}
}

func TestDoubledNonce(t *testing.T) {
	users := newStore("alice")
	encode := base64.StdEncoding.EncodeToString
	s := serveAll(users)
	for mechanism, hash := range scramHashes {
		sign := func(key []byte, text string) []byte {
			mac := hmac.New(hash.new, key)
			mac.Write([]byte(text))
			return mac.Sum(nil)
		}
		c := users.users["alice"][hash.mechanism]
		salted := must(pbkdf2.Key(hash.new, secret, c.Salt, defaultIterations, len(c.StoredKey)))
		for prefix, want := range map[string]bool{"": true, "a": true, "x": false, "aa": false} {
			e := s.Start(mechanism)
			replay := s.Start(mechanism)
			first, _, _ := e.Step(t.Context(), []byte("n,,n=alice,r=a"))
			final := "c=biws,r=" + prefix + strings.Split(string(first[2:]), ",")[0]
			signed := "n=alice,r=a," + string(first) + "," + final
			proof := sign(salted, "Client Key")
			subtle.XORBytes(proof, proof, sign(c.StoredKey, signed))
			final += ",p=" + encode(proof)
			reply, done, err := e.Step(t.Context(), []byte(final))
			if done != want || done && string(reply) != "v="+encode(sign(c.ServerKey, signed)) {
				t.Errorf("%s, prefix %q: %s, %v", mechanism, prefix, reply, err)
			}
			replay.Step(t.Context(), []byte("n,,n=alice,r=a"))
			_, _, err = replay.Step(t.Context(), []byte(final))
			expectError(t, "replay", err, "malformed")
		}
	}
}

func TestDecoysLookLikeUsers(t *testing.T) {
	for _, model := range []Credential{
		{Salt: []byte("sefylxuxniue1mw3sq6avvdvp"), Iterations: 8192},
		{Salt: []byte("ABCDEFGHIJKLMNOPQRSTUVW234"), Iterations: 4096},
		{Salt: make([]byte, 24), Iterations: 16384},
	} {
		users := newStore()
		hash := scramHashes[ScramSHA256]
		users.users["alice"] = [3]Credential{1: model}
		c := decoy(users, hash, "x")
		users.users["adam"] = users.users["alice"]
		if shapeOf(c) != shapeOf(model) || slices.Equal(c.Salt, decoy(users, hash, "y").Salt) {
			t.Errorf("the decoy for %q is %q, %d", model.Salt, c.Salt, c.Iterations)
		}
		salt := base64.StdEncoding.EncodeToString(c.Salt)
		for extension, same := range map[string]bool{"": true, ",tokenauth=true": false} {
			e := serveAll(users).Start(ScramSHA256)
			reply, _, err := e.Step(t.Context(), []byte("n,,n=x,r=a"+extension))
			if err != nil || strings.Contains(string(reply), salt) != same {
				t.Errorf("%q: a new server answers %s, %v; the salt was %s",
					extension, reply, err, salt)
			}
		}
	}
}

func TestPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		users := newStore("alice")
		users.users["only512"] = [3]Credential{2: users.users["alice"][2]}
		p := NewPasswords(users, serveAll(users))
		check := func(user, password string, want bool, wantErr error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if ok, err := p.Check(ctx, user, password); ok != want || err != wantErr {
				t.Errorf("%s, %s: %v, %v", user, password, ok, err)
			}
		}
		for _, user := range []string{"alice", "only512", "pat", "nobody"} {
			check(user, secret, user != "nobody", nil)
			check(user, "wrong", false, nil)
		}
		release := must(p.hasher.acquire(t.Context()))
		check("alice", secret, true, nil)
		check("alice", "wrong", false, context.DeadlineExceeded)
		check("nobody", "wrong", false, context.DeadlineExceeded)
		release()
		start := time.Now()
		users.set("alice", "new")
		check("alice", secret, false, nil)
		if time.Since(start) != maxHashPause {
			t.Errorf("the hasher rested for %v", time.Since(start))
		}
		delete(users.users, "only512")
		check("only512", secret, false, nil)
	})
}

func TestSettings(t *testing.T) {
	const handler = "listener.name.l.oauthbearer." + handlerKey + "="
	url := jwksKey + "=file:testdata/none"
	unsecured := jaas(OAuthBearer, "unsecuredLoginStringClaim_sub=a")
	audience := oauthPrefix + "expected.audience=a"
	issuer := oauthPrefix + "allow.unverified.issuer=true"
	for _, c := range [][]string{ // error, mechanisms, settings
		{"not supported", "SCRAM-SHA-256,GSSAPI"},
		{"no users", Plain, jaasKey + "=" + loginModules[Plain] + " required user_a=s3cret;"},
		{"column", Plain, jaas(Plain, `user_a="s3cret`)},
		{"must be", Plain,
			"listener.name.l.plain.sasl.jaas.config=my.Ldap required user_a=s3cret;"},
		{"my.Ldap", Plain, jaas(Plain, ""), "listener.name.l.plain." + handlerKey + "=my.Ldap"},
		{"no such file", ScramSHA256, jaasFileKey + "=testdata/none"},
		{"", ScramSHA512},
		{"anyone", OAuthBearer, jaas(OAuthBearer, "")},
		{"", OAuthBearer, unsecured},
		{"", OAuthBearer, handler + javaPackage + unsecuredHandler},
		{"anyone", OAuthBearer, unsecured, unsecuredKey + "=false"},
		{"my.Handler", OAuthBearer, unsecured, handler + "my.Handler"},
		{"needs", OAuthBearer, unsecured,
			handler + javaPackage + "oauthbearer.OAuthBearerValidatorCallbackHandler"},
		{"excludes", OAuthBearer, url, unsecuredKey + "=true"},
		{"excludes", OAuthBearer, url, handler + javaPackage + unsecuredHandler},
		{"expected.audience", OAuthBearer, url},
		{"expected.issuer", OAuthBearer, url, audience},
		{"no such file", OAuthBearer, url, audience, issuer},
		{"or file: URL", OAuthBearer, jwksKey + "=s3cret", audience, issuer},
	} {
		_, err := NewServer(load(c[1], c[2:]...), "L", newStore(), quiet)
		expectError(t, fmt.Sprint(c[1:]), err, c[0])
	}
}
