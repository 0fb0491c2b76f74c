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
		p := h.dialTo(h.listen(&Listener{Name: "SSL", TLS: fixedTLS{selfSigned(t)}}), goodIP)
		p.send("")
		if got, _ := io.ReadAll(p); string(got) != internalErrorAlert {
			t.Errorf("got %x, want an alert", got)
		}
		h.wantLog("this listener requires TLS")
		h.wantHandled(0)
	})
}

func TestLeavingDuringAHandshakeIsNoFailure(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		config := selfSigned(t)
		config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			<-h.gate
			return nil, nil
		}
		l := h.listen(&Listener{Name: "SSL", TLS: fixedTLS{config}})
		p := h.dialTo(l, floodIP)
		go tls.Client(p, config).Handshake()
		synctest.Wait()
		p.Close()
		close(h.gate)
		synctest.Wait()

		p = h.dialTo(l, goodIP)
		p.send("")
		io.ReadAll(p)
		h.wantLog("this listener requires TLS")
	})
}

func TestSourcesTakeTurnsAtHandshakes(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		h.pending.computing = make(chan struct{}, 1)
		config := selfSigned(t)
		hellos := make(chan string, 9)
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			ip, _ := SplitAddr(hello.Conn.RemoteAddr())
			hellos <- ip
			<-h.gate
			return nil, nil
		}
		defer close(h.gate)
		l := h.listen(&Listener{Name: "SSL", TLS: fixedTLS{config}})
		began := time.Now()
		h.dialTo(l, floodIP).sendBytes([]byte{0x16, 3}) // a silent peer holds no turn
		for _, ip := range append(slices.Repeat([]string{floodIP}, 8), goodIP) {
			go tls.Client(h.dialTo(l, ip), config).Handshake()
			synctest.Wait()
		}
		for before := 0; <-hellos != goodIP; before++ { // a hello may take several turns
			synctest.Wait()
			if len(hellos) > 0 || before == 4 {
				t.Fatalf("%d handshakes at once, after %d of one source", 1+len(hellos), before)
			}
			h.gate <- struct{}{}
		}
		wantElapsed(t, began, 0)
	})
}

func TestLimitsOfALoginEndWithIt(t *testing.T) {
	run(t, 1<<20, func(t *testing.T, h *harness) {
		config := selfSigned(t)
		p := h.dialTo(h.listen(&Listener{Name: "SSL", TLS: fixedTLS{config}}), goodIP)
		secured := tls.Client(p, config)
		secured.Handshake()
		time.Sleep(2 * loginTimeout)
		secured.Write(p.frame(plainVersion, "", 2*smallLoginBytes))
		h.wantHandled(1)
		if h.pending.count()+h.pending.large.count != 0 {
			t.Error("the connection still counts as a login")
		}
	})
}

type countedConn struct {
	net.Conn
	writes int
}

func (c *countedConn) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

func TestRecordsShareWrites(t *testing.T) {
	for size, want := range map[int]int{
		1: 1, maxRecordBytes + 1: 1, maxBatchBytes: 1, maxBatchBytes + 1: 2, 8 * maxBatchBytes: 8,
	} {
		near, far := net.Pipe()
		config := selfSigned(t)
		socket := &countedConn{Conn: near}
		received := make(chan []byte)
		go func() {
			data, _ := io.ReadAll(io.LimitReader(tls.Client(far, config), int64(size)))
			far.Close()
			received <- data
		}()
		c := newBatchingConn(socket, config)
		sent := make([]byte, size)
		rand.Read(sent)
		c.Handshake()
		socket.writes = 0
		if n, err := c.Write(sent); n != size || err != nil || socket.writes != want {
			t.Errorf("%d bytes: %d in %d calls, want %d: %v", size, n, socket.writes, want, err)
		}
		if !bytes.Equal(<-received, sent) {
			t.Errorf("%d bytes: the peer has received others", size)
		}
		if _, err := c.Write(sent); err == nil {
			t.Errorf("%d bytes: a write to a closed socket succeeds", size)
		}
	}
}
