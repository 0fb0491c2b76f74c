package enroll

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/protocol"
)

var key = NewKey("the secret of these tests")

func newServer(t *testing.T, served bool) *Server {
	return &Server{
		Lookup: func(id string) (Verifier, error) {
			if id != key.Verifier.ID() {
				return nil, ErrUnknown
			}
			return key.Verifier, nil
		},
		Handle: func(_ context.Context, _ net.Addr, _ string, r *Request) (Response, error) {
			if !served {
				t.Errorf("a stranger's request is served: %+v", r)
			} else if r.Op != OpLayout {
				return Response{}, errors.New("no such operation")
			}
			return Response{Payload: r.Payload}, nil
		},
	}
}

// listen returns the near end of a connection. serve gets the far end after its magic.
func listen(t *testing.T, serve func(net.Conn)) net.Conn {
	near, far := net.Pipe()
	var serving sync.WaitGroup
	serving.Go(func() {
		defer far.Close()
		if _, err := io.ReadFull(far, make([]byte, len(protocol.EnrollMagic))); err == nil {
			serve(far)
		}
	})
	t.Cleanup(func() {
		near.Close()
		serving.Wait()
	})
	return near
}

func (s *Server) dial(t *testing.T) net.Conn {
	return listen(t, func(conn net.Conn) { s.Serve(context.Background(), conn) })
}

func TestHolderOfAKeyIsServed(t *testing.T) {
	c, err := Connect(t.Context(), newServer(t, true).dial(t), key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Call(t.Context(), Request{Op: "other"}); err != Refusal("no such operation") {
		t.Errorf("an unknown operation: %v", err)
	}
	payload := bytes.Repeat([]byte("x"), 2*maxStrangerBytes)
	resp, err := c.Call(t.Context(), Request{Op: OpLayout, Payload: payload})
	if err != nil || !bytes.Equal(resp.Payload, payload) {
		t.Errorf("%d bytes, %v", len(resp.Payload), err)
	}
}

func TestStrangersAreRefused(t *testing.T) {
	other := NewKey("another")
	for name, k := range map[string]Key{
		"another key": other, "what a node stores": {other.signer, key.Verifier},
	} {
		if _, err := Connect(t.Context(), newServer(t, false).dial(t), k); err != ErrUnknown {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeMustProveItself(t *testing.T) {
	s := newServer(t, false)
	s.Lookup = func(string) (Verifier, error) { // it knows only the public key
		return append(bytes.Clone(key.Verifier[:ed25519.PublicKeySize]), make([]byte, 32)...), nil
	}
	if _, err := Connect(t.Context(), s.dial(t), key); err != errImpostor {
		t.Error(err)
	}
}

func anyTLS(conn net.Conn) *tls.Conn {
	io.WriteString(conn, protocol.EnrollMagic)
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
}

func TestProofsDoNotPassARelay(t *testing.T) {
	node := anyTLS(newServer(t, false).dial(t))
	relay := listen(t, func(conn net.Conn) {
		config, _ := serverConfig()
		caller := tls.Server(conn, config)
		io.CopyN(node, caller, idLen+ed25519.SignatureSize)
		io.Copy(caller, node)
	})
	if _, err := Connect(t.Context(), relay, key); err != ErrUnknown {
		t.Error(err)
	}
}

func TestSilentStrangersGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, true)
		for range maxStrangers {
			io.WriteString(s.dial(t), protocol.EnrollMagic)
		}
		synctest.Wait()
		if _, err := Connect(t.Context(), s.dial(t), key); err == nil {
			t.Error("the strangers are not limited")
		}
		time.Sleep(proofTimeout + time.Millisecond)
		if _, err := Connect(t.Context(), s.dial(t), key); err != nil {
			t.Error(err)
		}
	})
}

// A script is a connection that reads fixed bytes, and discards what is written.
type script struct {
	net.Conn
	*bytes.Reader
}

func (s script) Read(b []byte) (int, error) { return s.Reader.Read(b) }
func (script) Write(b []byte) (int, error)  { return len(b), nil }
func (script) Close() error                 { return nil }

// A tap is a connection that records what is written, and reads nothing.
type tap struct {
	net.Conn
	written *[]byte
}

func (tap) Read([]byte) (int, error) { return 0, io.EOF }

func (t tap) Write(b []byte) (int, error) {
	*t.written = append(*t.written, b...)
	return len(b), nil
}

// The bytes of a stranger, or of something that is no node, achieve nothing.
func FuzzBeforeTLS(f *testing.F) {
	var hello []byte
	tls.Client(tap{written: &hello}, &tls.Config{InsecureSkipVerify: true}).Handshake()
	f.Add(hello)
	f.Add(append(hello, bytes.Repeat([]byte("\x14\x03\x03\x00\x01\x01"), 10)...))
	f.Add(append([]byte("\x16\x03\x01\x40\x00\x01\x00\xff\xff"), make([]byte, 1<<16)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		in := bytes.NewReader(data)
		err := newServer(t, false).Serve(t.Context(), script{Reader: in})
		if read := len(data) - in.Len(); err == nil || read > maxStrangerBytes {
			t.Errorf("after %d bytes: %v", read, err)
		}
		if _, err := Connect(t.Context(), script{Reader: bytes.NewReader(data)}, key); err == nil {
			t.Error("the caller has accepted a recording")
		}
	})
}

// A stranger who completes TLS is not served, whatever follows.
func FuzzProof(f *testing.F) {
	var request bytes.Buffer
	write(&request, Request{Op: OpLayout})
	f.Add(true, append(ed25519.Sign(key.signer, []byte("another session")), request.Bytes()...))
	f.Add(false, make([]byte, 200))
	f.Fuzz(func(t *testing.T, knowsID bool, data []byte) {
		if knowsID {
			data = append([]byte(key.Verifier.ID()), data...)
		}
		conn := anyTLS(newServer(t, false).dial(t))
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		var reading sync.WaitGroup
		reading.Go(func() {
			if answer, _ := io.ReadAll(conn); len(answer) > 0 && answer[0] != unknown {
				t.Errorf("the answer is %x", answer)
			}
		})
		conn.Write(data)
		conn.Close()
		reading.Wait()
	})
}

func TestTokenSurvivesCopying(t *testing.T) {
	token := NewToken("cluster", []string{"kafka-1:9093", "[2001:db8::1]:9093"})
	text := token.Encode()
	for _, copied := range []string{
		text, strings.ToUpper(text), "“" + text + "”", "\ufeff" + text + "\r\n",
		text[:40] + "\n  " + text[40:],
	} {
		if got, err := ParseToken(copied); err != nil || !reflect.DeepEqual(got, token) {
			t.Errorf("%q: %+v, %v", copied, got, err)
		}
	}
	if !token.IsFor("cluster") || token.IsFor("other") {
		t.Error("the token does not tell its cluster")
	}
	for i := len(prefix); i < len(text); i++ {
		other := map[bool]string{true: "b", false: "a"}[text[i] == 'a']
		for _, typo := range []string{text[:i], text[:i] + text[i+1:],
			text[:i] + other + text[i+1:]} {
			if _, err := ParseToken(typo); err != errMistyped {
				t.Errorf("%s: %v", typo, err)
			}
		}
	}
}

func FuzzToken(f *testing.F) {
	f.Add(Token{Addresses: []string{"a:1", "b:2"}}.Encode())
	f.Add(prefix)
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ParseToken(text); err == nil {
			if again, err := ParseToken(token.Encode()); err != nil ||
				!reflect.DeepEqual(again, token) {
				t.Errorf("%+v becomes %+v, %v", token, again, err)
			}
		}
	})
}
