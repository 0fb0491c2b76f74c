package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file uses raw system calls to bypass the Go scheduler and netpoller. At low message rates,
// handing a P from a blocked thread to another costs more than handling the message. A thread in a
// raw call keeps its P, so it delays any stop-the-world until the call returns.

// rawConn is a socket that is not registered with the netpoller.
type rawConn struct {
	fd       int
	in       []byte
	buffered int // valid bytes in the buffer
}

// acceptRaw accepts n connections and detaches them from the netpoller.
func acceptRaw(l net.Listener, n int) (list []*rawConn, err error) {
	for range n {
		conn, err := l.Accept()
		if err != nil {
			return nil, err
		}
		c, err := detach(conn)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	return list, nil
}

func detach(conn net.Conn) (*rawConn, error) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	c := &rawConn{in: make([]byte, 16<<10)}
	var dupErr error
	err = raw.Control(func(fd uintptr) { c.fd, dupErr = unix.Dup(int(fd)) })
	return c, errors.Join(err, dupErr, conn.Close())
}

// rawSyscall calls trap(fd, b, len(b), offset) and retries on EINTR.
func rawSyscall(trap uintptr, fd int, b []byte, offset int) (n int, e syscall.Errno) {
	for {
		n, _, e := unix.RawSyscall6(trap, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))),
			uintptr(len(b)), uintptr(offset), 0, 0)
		if e != unix.EINTR {
			return int(n), e
		}
	}
}

// readRequest reads once and returns the request if it is complete, otherwise nil. It returns
// io.EOF when the client disconnects. Clients must not pipeline.
func (c *rawConn) readRequest() ([]byte, error) {
	n, e := rawSyscall(unix.SYS_READ, c.fd, c.in[c.buffered:], 0)
	switch {
	case e == unix.EAGAIN:
		return nil, nil
	case e != 0:
		return nil, e
	case n == 0:
		return nil, io.EOF
	}
	c.buffered += n
	if c.buffered < 4 || c.buffered < 4+int(binary.BigEndian.Uint32(c.in)) {
		return nil, nil
	}
	request := c.in[:c.buffered]
	c.buffered = 0
	return request, nil
}

func (c *rawConn) send(b []byte) error {
	if n, e := rawSyscall(unix.SYS_WRITE, c.fd, b, 0); e != 0 || n < len(b) {
		return fmt.Errorf("%d of %d bytes sent: %w", n, len(b), e)
	}
	return nil
}

// rawFile is an append-only file.
type rawFile struct{ fd, size int }

func newRawFile(dir string) (*rawFile, error) {
	f, err := createUnlinked(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fd, err := unix.Dup(int(f.Fd()))
	return &rawFile{fd: fd}, err
}

func (f *rawFile) append(b []byte) error {
	n, e := rawSyscall(unix.SYS_PWRITE64, f.fd, b, f.size)
	if e != 0 || n < len(b) {
		return fmt.Errorf("%d of %d bytes written: %w", n, len(b), e)
	}
	f.size += n
	return nil
}

// limitRelay serves all connections from one thread with epoll.
func limitRelay(l net.Listener, dir string, connections int, o relayOptions) error {
	r := relay{cannedFrames: newCannedFrames(), writes: o.writes}
	if err := r.startFollowers(dir, o.followers); err != nil {
		return err
	}
	conns, err := acceptRaw(l, connections)
	if err != nil {
		return err
	}
	r.file, err = newRawFile(dir)
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	poll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	for i, c := range conns {
		event := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: int32(i)}
		if err := unix.EpollCtl(poll, unix.EPOLL_CTL_ADD, c.fd, &event); err != nil {
			return err
		}
	}
	var events [128]unix.EpollEvent
	for open := connections; open > 0; {
		n, e := epollWait(poll, events[:])
		if e != 0 && e != unix.EINTR {
			return e
		}
		for i := range n {
			switch err := r.serve(conns[events[i].Fd]); {
			case err == io.EOF:
				open--
			case err != nil:
				return err
			}
		}
		if err := r.replicate(); err != nil {
			return err
		}
	}
	return nil
}

// epollWait waits with a short timeout, so that the thread regularly reaches a preemption point.
//
//go:noinline
func epollWait(poll int, events []unix.EpollEvent) (int, syscall.Errno) {
	const millis = 10
	n, _, e := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(poll),
		uintptr(unsafe.Pointer(unsafe.SliceData(events))), uintptr(len(events)), millis, 0, 0)
	if e != 0 {
		return 0, e
	}
	return int(n), 0
}

// relay acknowledges Produce requests and forwards their batches to the fetching connection.
type relay struct {
	cannedFrames
	file      *rawFile
	consumer  *rawConn // nil until the first Fetch
	waiting   bool     // a Fetch is pending
	response  []byte   // next Fetch response, with the batches collected so far
	writes    int      // for each batch
	followers []*rawConn
	unacked   []*rawConn // producers whose requests the followers lack
	forward   []byte     // those requests
}

// startFollowers runs n more relays and connects to them. They are threads of this process, so its
// CPU time includes theirs.
func (r *relay) startFollowers(dir string, n int) error {
	if n > 0 {
		runtime.GOMAXPROCS(n + 2) // each thread holds a P
		debug.SetGCPercent(-1)    // a collection would hang on a thread blocked in read
	}
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		go func() { exitOn(limitRelay(l, dir, 1, relayOptions{writes: 1})) }()
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return err
		}
		c, err := detach(conn)
		if err != nil {
			return err
		}
		r.followers = append(r.followers, c)
		if err := unix.SetNonblock(c.fd, false); err != nil {
			return err
		}
	}
	return nil
}

// replicate sends the requests that arrived together to each follower as one request. It
// acknowledges them when all followers have responded.
func (r *relay) replicate() (err error) {
	if len(r.unacked) == 0 {
		return nil
	}
	binary.BigEndian.PutUint32(r.forward, uint32(len(r.forward)-4))
	for _, f := range r.followers {
		err = errors.Join(err, f.send(r.forward))
	}
	for _, f := range r.followers {
		for response := []byte(nil); response == nil && err == nil; {
			response, err = f.readRequest()
		}
	}
	for _, c := range r.unacked {
		err = errors.Join(err, c.send(r.produce))
	}
	r.unacked = r.unacked[:0]
	r.forward = r.forward[:0]
	return err
}

func (r *relay) serve(c *rawConn) error {
	request, err := c.readRequest()
	if request == nil || err != nil {
		return err
	}
	const (
		apiKeyAt = 5
		fetchKey = 1
	)
	if request[apiKeyAt] == fetchKey {
		if r.consumer == nil {
			r.consumer = c
			r.response = append(r.response, r.fetch...)
			return c.send(r.fetch) // confirms that all later batches will be forwarded
		}
		r.waiting = true
		return r.completeFetch()
	}
	batch := request[r.batchAt : len(request)-r.tail]
	for range r.writes {
		if err := r.file.append(batch); err != nil {
			return err
		}
	}
	if len(r.followers) > 0 {
		r.unacked = append(r.unacked, c)
		r.forward = append(r.forward, request...)
		return nil
	}
	if r.consumer != nil {
		r.response = append(r.response, batch...)
		if err := r.completeFetch(); err != nil {
			return err
		}
	}
	return c.send(r.produce)
}

// completeFetch responds to the pending Fetch if there are new batches.
func (r *relay) completeFetch() error {
	if !r.waiting || len(r.response) == len(r.fetch) {
		return nil
	}
	binary.BigEndian.PutUint32(r.response, uint32(len(r.response)-4))
	err := r.consumer.send(r.response)
	r.response = r.response[:len(r.fetch)]
	r.waiting = false
	return err
}

// limitFlush serves each connection with its own thread and file.
func limitFlush(l net.Listener, dir string, connections int) error {
	conns, err := acceptRaw(l, connections)
	if err != nil {
		return err
	}
	runtime.GOMAXPROCS(connections + 1) // each thread holds a P
	debug.SetGCPercent(-1)              // a collection would hang on threads blocked in read
	frames := newCannedFrames()
	errs := make([]error, connections)
	var group sync.WaitGroup
	for i, c := range conns {
		group.Go(func() { errs[i] = frames.flushEach(c, dir) })
	}
	group.Wait()
	return errors.Join(errs...)
}

func (a cannedFrames) flushEach(c *rawConn, dir string) error {
	runtime.LockOSThread()
	file, err := newRawFile(dir)
	if err != nil {
		return err
	}
	if err := unix.SetNonblock(c.fd, false); err != nil {
		return err
	}
	for {
		request, err := c.readRequest()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if request == nil {
			continue
		}
		if err := file.append(request[a.batchAt : len(request)-a.tail]); err != nil {
			return err
		}
		if _, e := rawSyscall(unix.SYS_FSYNC, file.fd, nil, 0); e != 0 {
			return e
		}
		if err := c.send(a.produce); err != nil {
			return err
		}
	}
}
