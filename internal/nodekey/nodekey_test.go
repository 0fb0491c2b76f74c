package nodekey

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"
)

func endorsed(t testing.TB, by *Key, version int64) *Key {
	return endorsedIn(t, by, Pins{Version: version})
}

func endorsedIn(t testing.TB, by *Key, p Pins) *Key {
	t.Helper()
	key := New()
	chain, err := by.Endorse(key.Public(), p)
	if err == nil {
		key, err = key.WithChain(chain)
	}
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func pinning(version int64, keys ...*Key) Pins {
	p := Pins{Version: version}
	for _, k := range keys {
		p.Keys = append(p.Keys, k.Public())
	}
	return p
}

func chainOf(t testing.TB, k *Key) []*x509.Certificate {
	t.Helper()
	chain, err := x509.ParseCertificates(bytes.Join(k.chain, nil))
	if err != nil {
		t.Fatal(err)
	}
	return chain
}

func TestAdmit(t *testing.T) {
	first := New()
	joiner := endorsed(t, first, 5)
	successor := endorsed(t, joiner, 9)
	forged := endorsed(t, New(), 99)
	forged.chain = [][]byte{forged.chain[0], first.chain[0]}
	drill := pinning(70, first)
	drill.Branch = "drill"
	ofDrill := endorsedIn(t, first, Pins{Version: 71, Branch: drill.Branch})
	for name, c := range map[string]struct {
		pins Pins
		peer *Key
		want bool
	}{
		"pinned":                          {pinning(5, first, joiner), joiner, true},
		"a stranger":                      {pinning(5, first), New(), false},
		"joined while this node was away": {pinning(4, first), joiner, true},
		"and has replaced its key since":  {pinning(4, first), successor, true},
		"removed":                         {pinning(6, first), joiner, false},
		"endorsed by a removed key":       {pinning(6, first), endorsed(t, joiner, 99), false},
		"a key that was replaced":         {pinning(10, first, successor), joiner, false},
		"a pinned link that did not sign": {pinning(4, first), forged, false},
		"joined a drill":                  {pinning(5, first), ofDrill, false},
		"joined this drill":               {drill, ofDrill, true},
		"no pins":                         {Pins{}, first, false},
	} {
		if got := c.pins.Admit(chainOf(t, c.peer)); got != c.want {
			t.Errorf("%s: admitted %v", name, got)
		}
	}
}

// serve runs the callee's end of a login, and reports whether the caller is a node.
func serve(key *Key, pins Pins, socket net.Conn) bool {
	conn := tls.Server(socket, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			return key.ServerConfig(hello), nil
		},
	})
	if conn.Handshake() != nil {
		return false
	}
	admitted, err := pins.Accept(conn)
	return admitted && err == nil
}

func TestBothEndsCheckTheOther(t *testing.T) {
	caller := New()
	callee := New()
	both := pinning(1, caller, callee)
	for name, c := range map[string]struct {
		caller             *Key
		ofCaller, ofCallee Pins
		admitted           bool
		want               error
	}{
		"two nodes":        {caller, both, both, true, nil},
		"a removed caller": {caller, both, pinning(2, callee), false, ErrRefused},
		"a removed callee": {caller, pinning(2, caller), both, true, ErrStranger},
	} {
		near, far := net.Pipe()
		admitted := make(chan bool)
		go func() {
			result := serve(callee, c.ofCallee, far)
			far.Close()
			admitted <- result
		}()
		_, err := c.caller.Connect(t.Context(), near, c.ofCaller)
		near.Close()
		if got := <-admitted; got != c.admitted || !errors.Is(err, c.want) {
			t.Errorf("%s: admitted %v, and the caller got %v", name, got, err)
		}
	}
}

func TestOnlyTheRecipientOpensASecret(t *testing.T) {
	key := New()
	sealed, err := Seal(key.Opener().Recipient(), []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	stored, err := Parse(key.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := stored.Opener().Open(sealed); string(plain) != "secret" {
		t.Errorf("the recipient gets %q, %v", plain, err)
	}
	if plain, err := New().Opener().Open(sealed); err == nil {
		t.Errorf("another key gets %q", plain)
	}
}

// A caller chooses its chain before the login. Only keys that were endorsed may pass.
func FuzzAdmit(f *testing.F) {
	pinned := New()
	joiner := endorsed(f, pinned, 5)
	f.Add(bytes.Join(joiner.chain, nil))
	f.Add(bytes.Join([][]byte{New().chain[0], pinned.chain[0]}, nil))
	f.Fuzz(func(t *testing.T, der []byte) {
		chain, err := x509.ParseCertificates(der)
		if err != nil || !pinning(4, pinned).Admit(chain) {
			return
		}
		leaf := chain[0].RawSubjectPublicKeyInfo
		if !bytes.Contains(leaf, joiner.Public()) && !bytes.Contains(leaf, pinned.Public()) {
			t.Errorf("admitted %x", leaf)
		}
	})
}
