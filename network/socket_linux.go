package network

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasUnreadBytes reports whether the socket's receive buffer holds data.
func hasUnreadBytes(raw syscall.RawConn) (yes bool) {
	if raw == nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		var first [1]byte
		n, _, _ := unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		yes = n > 0
	})
	return yes
}

// sendfile writes n bytes of file, starting at pos, to the socket. It leaves the file offset
// unchanged, because connections share the file.
func sendfile(
	raw syscall.RawConn, file *os.File, pos int64, n int, progress func(int),
) (written int, err error) {
	source := int(file.Fd())
	var failed error
	err = raw.Write(func(fd uintptr) bool {
		for written < n {
			m, err := unix.Sendfile(int(fd), source, &pos, n-written)
			if m > 0 {
				written += m
				progress(m)
			}
			switch {
			case err == unix.EAGAIN:
				return false
			case err == unix.EINTR:
			case err == unix.EINVAL, err == unix.ENOSYS, err == unix.EOPNOTSUPP,
				err == unix.EIO: // a read repeats the error where it is reported
				failed = errNoSendfile
				return true
			case err != nil:
				failed = fmt.Errorf("sendfile: %w", err)
				return true
			case m == 0:
				failed = fmt.Errorf("%s ends early: %w", file.Name(), io.ErrUnexpectedEOF)
				return true
			}
		}
		return true
	})
	return written, cmp.Or(err, failed)
}
