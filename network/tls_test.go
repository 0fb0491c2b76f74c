package network

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type fixedTLS struct{ config *tls.Config }

func (f fixedTLS) Config() *tls.Config                         { return f.config }
func (fixedTLS) Principal(tls.ConnectionState) (string, error) { return anonymous, nil }

// selfSigned returns a configuration for both ends of a connection.
func selfSigned(t testing.TB) *tls.Config {
	public, key, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{},
		&x509.Certificate{}, public, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{
		Certificates:       []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		InsecureSkipVerify: true, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

func TestPlaintextOnTLSListener(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		p := h.dialTo(h.listen(&Listener{Name: "SSL", TLS: fixedTLS{selfSigned(t)}}), friend)
		p.send("")
		if got, _ := io.ReadAll(p); string(got) != internalErrorAlert {
			t.Errorf("got %x, want an alert", got)
		}
		h.wantLog("this listener requires TLS")
		h.wantHandled(0)
	})
}

func TestSourcesTakeTurnsAtHandshakes(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.pending.computing = make(chan struct{}, 1)
		config, hellos := selfSigned(t), make(chan string, 9)
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			ip, _ := SplitAddr(hello.Conn.RemoteAddr())
			hellos <- ip
			<-h.gate
			return nil, nil
		}
		defer close(h.gate)
		l, began := h.listen(&Listener{Name: "SSL", TLS: fixedTLS{config}}), time.Now()
		h.dialTo(l, stranger).sendBytes([]byte{0x16, 3}) // a silent peer holds no turn
		for _, ip := range append(slices.Repeat([]string{stranger}, 8), friend) {
			go tls.Client(h.dialTo(l, ip), config).Handshake()
			synctest.Wait()
		}
		for before := 0; <-hellos != friend; before++ { // a hello may take several turns
			if synctest.Wait(); len(hellos) > 0 || before == 4 {
				t.Fatalf("%d handshakes at once, after %d of one source", 1+len(hellos), before)
			}
			h.gate <- struct{}{}
		}
		wantElapsed(t, began, 0)
	})
}

type writeCounter struct {
	net.Conn
	writes int
}

func (c *writeCounter) Write(b []byte) (int, error) { c.writes++; return c.Conn.Write(b) }

func TestTLSRecordsShareWrites(t *testing.T) {
	near, far := net.Pipe()
	config, socket, received := selfSigned(t), &writeCounter{Conn: near}, make(chan []byte)
	go func() {
		data, _ := io.ReadAll(tls.Client(far, config))
		received <- data
	}()
	c, data := newTLSConn(socket, config), make([]byte, 2*tlsBatchBytes+1)
	rand.Read(data)
	c.Handshake()
	socket.writes = 0
	if n, err := c.Write(data); n != len(data) || err != nil || socket.writes != 3 {
		t.Errorf("%d bytes in %d writes, %v; want 3 writes", n, socket.writes, err)
	}
	if near.Close(); !bytes.Equal(<-received, data) {
		t.Error("the data changed")
	}
	if _, err := c.Write(data); err == nil {
		t.Error("no error from a closed socket")
	}
}

func BenchmarkTLSWrite(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	far, _ := net.Dial("tcp", l.Addr().String())
	defer far.Close()
	near, _ := l.Accept()
	defer near.Close()
	config, data := selfSigned(b), make([]byte, flushBytes)
	go io.Copy(io.Discard, tls.Client(far, config))
	c := newTLSConn(near, config)
	c.Handshake()
	for name, w := range map[string]io.Writer{"batched": c, "single": c.Conn} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(flushBytes)
			for b.Loop() {
				w.Write(data)
			}
		})
	}
}
