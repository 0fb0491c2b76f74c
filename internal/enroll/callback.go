package enroll

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"oncelog/protocol"
)

// AnswerCallBacks sends the nonce to each node that calls [CallBack], until l is closed. Others get
// nothing: clients may already try the address, and would take the nonce for a response.
func AnswerCallBacks(l net.Listener, nonce string) {
	var answering sync.WaitGroup
	defer answering.Wait()
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		answering.Go(func() {
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(2 * time.Second))
			var magic [len(protocol.EnrollMagic)]byte
			io.ReadFull(conn, magic[:])
			if string(magic[:]) == protocol.EnrollMagic {
				io.WriteString(conn, nonce)
			}
		})
	}
}

// CallBack checks that conn leads to the new node that has named the nonce.
func CallBack(conn net.Conn, nonce string) error {
	got := make([]byte, len(nonce))
	io.WriteString(conn, protocol.EnrollMagic)
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != nonce {
		return errors.New("something else answers there")
	}
	return nil
}
