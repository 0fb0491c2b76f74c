package sasl

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
)

func edKey(id string) jose.JSONWebKey {
	return jose.JSONWebKey{KeyID: id, Key: ed25519.NewKeyFromSeed(expand(nil, 32, id))}
}

func keysJSON(keys ...jose.JSONWebKey) string {
	return string(must(json.Marshal(claims{"keys": append([]jose.JSONWebKey{}, keys...)})))
}

func goodClaims(changes claims) claims {
	c := claims{"sub": "alice", "iss": "i", "aud": "a", "scope": "x kafka", "iat": 1, "exp": 1e18}
	maps.Copy(c, changes)
	maps.DeleteFunc(c, func(_ string, v any) bool { return v == nil })
	return c
}

// sign embeds a key without an id in the token.
func sign(key jose.JSONWebKey, algorithm jose.SignatureAlgorithm, changes claims) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key},
		&jose.SignerOptions{EmbedJWK: key.KeyID == ""}))
	return must(must(signer.Sign(must(json.Marshal(goodClaims(changes))))).CompactSerialize())
}

func serveSigned(url, options string) (*Server, error) {
	return NewServer(load(OAuthBearer, jwksKey+"="+url, jaas(OAuthBearer, options),
		oauthPrefix+"expected.audience=a,b", oauthPrefix+"expected.issuer=i",
		oauthPrefix+"required.scope=kafka", oauthPrefix+"jwks.endpoint.retry.backoff.max.ms=1",
	), "L", nil, quiet)
}

func present(t testing.TB, s *Server, token string) (Identity, error) {
	e := s.Start(OAuthBearer)
	status, done, err := e.Step(t.Context(), []byte("n,,\x01auth=Bearer "+token+"\x01\x01"))
	if !done && err == nil {
		_, _, err = e.Step(t.Context(), []byte{1})
		if got := Message(err, OAuthBearer, false); got != string(status) || !json.Valid(status) {
			t.Errorf("status %s, but message %s", status, got)
		}
	}
	return e.Identity(), err
}

func TestSignatures(t *testing.T) {
	r := jose.JSONWebKey{KeyID: "r", Key: must(rsa.GenerateKey(rand.Reader, 2048))}
	weak := jose.JSONWebKey{KeyID: "weak", Key: must(rsa.GenerateKey(rand.Reader, 1024))}
	ec := func(c elliptic.Curve) jose.JSONWebKey {
		return jose.JSONWebKey{KeyID: "ec", Key: must(ecdsa.GenerateKey(c, rand.Reader))}
	}
	p256 := ec(elliptic.P256())
	p384 := ec(elliptic.P384())
	p521 := ec(elliptic.P521())
	shared := jose.JSONWebKey{KeyID: "shared", Key: make([]byte, 32)}
	pinned := jose.JSONWebKey{KeyID: "pinned", Key: r.Key, Algorithm: "PS256"}
	enc := jose.JSONWebKey{KeyID: "enc", Key: r.Key, Use: "enc"}
	set := keysJSON(r.Public(), weak, p256, p384, p521, shared, pinned, enc)
	file := writeFile(t, "\ufeff"+strings.Replace(set, "[", `[{"kty":"future"},`, 1))
	synctest.Test(t, func(t *testing.T) {
		s := must(serveSigned("file://"+file, "unsecuredLoginStringClaim_sub=unused"))
		defer s.Close()
		cases := map[string]string{
			sign(p256, jose.ES256, nil):                           "",
			sign(p384, jose.ES384, nil):                           "",
			sign(p521, jose.ES512, nil):                           "",
			sign(jose.JSONWebKey{Key: p256.Key}, jose.ES256, nil): "",
			sign(ec(elliptic.P256()), jose.ES256, nil):            "signature is wrong",
			sign(edKey(""), jose.EdDSA, nil):                      "signature is wrong",
			sign(weak, jose.RS256, nil):                           "no key",
			sign(pinned, jose.RS256, nil):                         "no key",
			sign(enc, jose.RS256, nil):                            "no key",
			sign(shared, jose.HS256, nil):                         "not signed",
			must(goodClaims(nil).unsigned()):                      "not signed",
			secret:                                                "not a JWT",
			strings.Repeat("W1tb", 1000) + ".e30.":                "not a JWT", // [[[
			strings.Repeat("a", maxBearerMessage):                 "more than",
		}
		for _, a := range strings.Fields("RS256 RS384 RS512 PS256 PS384 PS512") {
			cases[sign(r, jose.SignatureAlgorithm(a), nil)] = ""
		}
		for token, want := range cases {
			_, err := present(t, s, token)
			expectError(t, token, err, want)
		}
	})
}

func TestClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := edKey("k")
		now := time.Now().Unix()
		s := must(serveSigned("file:"+writeFile(t, keysJSON(key)), ""))
		for want, cases := range map[string][]claims{
			"": {
				{}, {"aud": []any{claims{}, "b"}}, {"scope": []string{"kafka"}},
				{"iat": now + 30, "nbf": now + 30}, {"exp": now - 29},
			},
			"no user name": {{"sub": nil}, {"sub": " "}, {"sub": 1}},
			"issuer":       {{"iss": nil}, {"iss": "I"}, {"iss": []string{"i"}}},
			"audience":     {{"aud": nil}, {"aud": "a b"}, {"aud": []string{"c"}}},
			"no date":      {{"exp": nil}, {"iat": nil}, {"nbf": "0"}},
			"not valid":    {{"iat": now + 31}, {"nbf": now + 31}, {"nbf": 1e300}},
			"expired":      {{"exp": now - 30}, {"exp": -1e300}},
			"scope":        {{"scope": nil}, {"scope": "kafka2"}},
		} {
			for _, c := range cases {
				id, err := present(t, s, sign(key, jose.EdDSA, c))
				expectError(t, fmt.Sprint(c), err, want)
				if err == nil && (id.User != "alice" || !id.Expiry.After(time.Now())) {
					t.Errorf("%v: %+v", c, id)
				}
			}
		}
	})
}

func TestUnsecuredTokens(t *testing.T) {
	s := must(NewServer(load(OAuthBearer, jaas(OAuthBearer,
		`unsecuredValidatorRequiredScope="a b" unsecuredValidatorPrincipalClaimName=who`,
	)), "L", nil, quiet))
	for options, want := range map[string]string{
		`unsecuredLoginListClaim_scope="|a|b" unsecuredLoginExtension_trace=1`: "",

		`unsecuredLoginStringClaim_scope=a`: `{"status":"insufficient_scope", "scope":"[a, b]"}`,
		`unsecuredLoginLifetimeSeconds=-1`:  `{"status":"invalid_token"}`,
	} {
		err := (&wire{server: s}).login(OAuthBearer, "unsecuredLoginStringClaim_who=w "+options)
		expectError(t, options, err, want)
	}
	_, err := present(t, s, sign(edKey("k"), jose.EdDSA, nil))
	expectError(t, "signed", err, "not an unsigned JWT")
}

// provider serves its answer without a network. A few answers stand for faults.
type provider struct {
	answer  atomic.Value
	fetches atomic.Int32
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	p.fetches.Add(1)
	answer := p.answer.Load().(string)
	resp := &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader(answer))}
	switch answer {
	case "deadline":
		<-r.Context().Done()
		return nil, context.DeadlineExceeded
	case "status 500":
		resp.StatusCode = 500
	case "more than":
		resp.Body = io.NopCloser(rand.Reader)
	case "another server":
		resp.StatusCode = 302
		resp.Header = http.Header{"Location": {"http://provider.invalid/"}}
	}
	return resp, nil
}

func TestKeyRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(provider)
		source := must(newEndpoint("https://provider.invalid/?key=s3cret", nil))
		source.client.Transport = p
		p.answer.Store("status 500")
		time.AfterFunc(time.Second, func() { p.answer.Store(keysJSON(edKey("1"))) })
		v := &validator{subjectClaim: "sub", keys: must(openKeySet(load(Plain), source, quiet))}
		defer v.keys.close()
		login := func(id, want string, limit time.Duration) {
			t.Helper()
			start := time.Now()
			_, err := v.validate(t.Context(), sign(edKey(id), jose.EdDSA, nil))
			expectError(t, id, err, want)
			if time.Since(start) > limit {
				t.Errorf("key %s took %v", id, time.Since(start))
			}
		}
		p.fetches.Store(0)
		login("1", "", 0)
		p.answer.Store(keysJSON(edKey("2")))
		login("2", "", 0)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() { login(fmt.Sprint(1-i), "no key", fetchInterval) })
		}
		login("2", "", 0)
		wg.Wait()
		if p.fetches.Load() != 2 {
			t.Errorf("%d fetches, want 2", p.fetches.Load())
		}
		faults := []string{"status 500", "more than", "another server", "key set", "deadline"}
		for _, fault := range faults {
			p.answer.Store(fault)
			_, err := v.keys.read()
			expectError(t, fault, err, fault)
			time.Sleep(time.Hour)
			login("2", "", fetchWait)
			time.Sleep(fetchTimeout)
			login("2", "", 0)
			login("3", "no key", fetchWait)
		}
		p.answer.Store(keysJSON())
		time.Sleep(2 * time.Hour)
		login("2", "no key", 0)
		p.answer.Store("deadline") // close has to end this fetch
		login("2", "no key", fetchWait)
	})
}

func TestProviderWithItsOwnCA(t *testing.T) {
	key := edKey("k")
	token := sign(key, jose.EdDSA, nil)
	idp := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch id, password, _ := r.BasicAuth(); {
		case r.Method == http.MethodGet:
			io.WriteString(w, keysJSON(key.Public()))
		case id == "app" && password == secret && r.FormValue("scope") == "kafka":
			json.NewEncoder(w).Encode(claims{"access_token": token})
		default:
			http.Error(w, password, http.StatusUnauthorized)
		}
	}))
	defer idp.Close()
	_, err := serveSigned(idp.URL, "")
	expectError(t, "no truststore", err, "certificate")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: idp.Certificate().Raw})
	trust := fmt.Sprintf("ssl.truststore.type=PEM ssl.truststore.location=%q",
		writeFile(t, string(ca)))
	s := must(serveSigned(idp.URL, trust))
	defer s.Close()
	for _, c := range [][3]string{
		{idp.URL, secret, ""}, {idp.URL, secret + "2", "status 401"},
		{"file:" + writeFile(t, token+"\n"), "", ""},
	} {
		expectError(t, c[0], Login(t.Context(), &wire{server: s}, map[string]string{
			"sasl.mechanism": OAuthBearer, tokenURLKey: c[0], clientSecretKey: c[1],
			jaasKey: "m required clientId=app scope=kafka " + trust + ";",
		}), c[2])
	}
}

func TestKeysThatJavaAccepts(t *testing.T) {
	n := append([]byte{0xfb, 0xff}, bytes.Repeat([]byte{0xff}, 254)...)
	rsaKey := func(n, more string) string {
		return `{"kty": "RSA", "kid": "k", "e": "AQAB", "n": "` + n + `"` + more + `}`
	}
	plain := base64.RawURLEncoding.EncodeToString(n)
	g := elliptic.P521().Params() // its x has a leading zero, which Java drops
	for key, reason := range map[string]string{
		rsaKey(plain+"==", ""): "",
		rsaKey(base64.StdEncoding.EncodeToString(append([]byte{0}, n...)), ""):    "",
		rsaKey(plain, `, "x5t": "ab=", "x5t#S256": "", "x5c": ["?"], "x5u": ":"`): "",
		fmt.Sprintf(`{"kty": "EC", "crv": "P-521", "x": %q, "y": %q}`,
			base64.RawURLEncoding.EncodeToString(g.Gx.Bytes()),
			base64.RawURLEncoding.EncodeToString(g.Gy.Bytes())): "",
		rsaKey(plain[:100], ""):         `key "k": it has 600 bits`,
		rsaKey(plain, `, "use": "enc"`): `key "k": its use is "enc"`,
		rsaKey("?", ""):                 `key "k": n is not base64`,
		`{"kty": "oct", "k": "AQAB"}`:   `key 1: `,
	} {
		keys, skipped, err := parseKeys([]byte(`{"keys": [` + key + `]}`))
		if err != nil || len(keys)+len(skipped) != 1 || (len(keys) == 1) != (reason == "") ||
			!strings.HasPrefix(strings.Join(skipped, ""), reason) {
			t.Errorf("%s: %d keys, %q, %v", key, len(keys), skipped, err)
		}
	}
}

func FuzzSignedToken(f *testing.F) {
	s := must(serveSigned("file:"+writeFile(f, keysJSON(edKey("k"))), ""))
	s.Close() // no waiting for unknown keys
	signed := must(jose.ParseSignedCompact(sign(edKey("k"), jose.EdDSA, nil), algorithms))
	good := signed.UnsafePayloadWithoutVerification()
	for _, header := range []string{
		`{"alg":"EdDSA","kid":"k"}`, `{"alg":"none"}`, `{"alg":"RS256","crit":["b64"],"b64":false}`,
		`{"alg":"ES256","x5c":["AA=="],"jwk":{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}}`,
	} {
		f.Add([]byte(header), good, signed.Signatures[0].Signature)
	}
	f.Fuzz(func(t *testing.T, header, payload, signature []byte) {
		encode := base64.RawURLEncoding.EncodeToString
		_, err := present(t, s, encode(header)+"."+encode(payload)+"."+encode(signature))
		if err == nil && string(payload) != string(good) {
			t.Fatal("accepted claims that nobody signed")
		}
	})
}

func FuzzKeySet(f *testing.F) {
	f.Add([]byte(keysJSON(edKey("k"))))
	f.Add([]byte(`{"keys":[null,{"kty":"RSA","n":"AQAB","e":"AQAB"},{"kty":"oct","k":"AA"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, _, _ := parseKeys(text)
		for _, key := range keys {
			if !key.IsPublic() {
				t.Fatalf("kept a key of type %T", key.Key)
			}
		}
	})
}
