package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// limit measures a lower bound on the cost of a load, using a process that does only its I/O. The
// modes are:
//
//	receive    read a socket in 64 KiB chunks, compute CRC-32C and write to new 64 MiB files
//	send       send files from the page cache with sendfile
//	answer     serve single-record requests; see limitrecords.go
//	flush      like answer, with an fsync before each response
//	commit     like answer, with a second write for the transaction's state
//	replicate  like commit, and two followers write the batch before the response
type limit struct {
	mode        string
	bytes       int // receive and send: total at full scale
	connections int // the other modes
	// drive runs the client side.
	drive func(ctx context.Context, b *testbed) (result, error)
}

// relayOptions selects the work of limitRelay for each Produce request.
type relayOptions struct{ writes, followers int }

const (
	limitReadBytes = 64 << 10
	limitFileBytes = 64 << 20
)

// bulkLimit returns a limit for mode "receive" or "send".
func bulkLimit(mode string, bytes int) *limit {
	return &limit{
		mode: mode, bytes: bytes, drive: func(_ context.Context, b *testbed) (result, error) {
			return moveBytes(b, mode, b.scaled(bytes))
		},
	}
}

// run starts the limit process and measures one round.
func (l *limit) run(ctx context.Context, dir string, scale float64) (figures, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b := &testbed{broker: &broker{brokerSpec: brokerSpec{name: "limit"}}, scale: scale}
	n := l.connections
	if l.bytes > 0 {
		n = b.scaled(l.bytes)
	}
	cmd := exec.CommandContext(ctx, self, "limit", l.mode, dir, strconv.Itoa(n))
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("limit %s: %w", l.mode, err)
	}
	b.broker.pid = cmd.Process.Pid
	b.address = address[:len(address)-1]
	r, err := l.drive(ctx, b)
	if err != nil {
		return nil, fmt.Errorf("limit %s: %w", l.mode, err)
	}
	return b.figures(r), nil
}

// moveBytes is the client for the receive and send modes.
func moveBytes(b *testbed, mode string, n int) (result, error) {
	conn, err := net.Dial("tcp", b.address)
	if err != nil {
		return result{}, err
	}
	defer conn.Close()
	r := result{work: float64(n) / 1e9, unit: "GB"}
	if err := b.begin(); err != nil {
		return result{}, err
	}
	buf := make([]byte, 1<<20)
	move := conn.Write
	if mode == "send" {
		move = conn.Read
	}
	for n > 0 {
		m, err := move(buf[:min(n, len(buf))])
		if err != nil {
			return result{}, err
		}
		n -= m
	}
	if mode == "receive" {
		if _, err := io.ReadFull(conn, buf[:1]); err != nil { // wait for the last file write
			return result{}, err
		}
	}
	return r, b.end()
}

// limitMain implements "compare limit". The arguments are the mode, a directory, and the number of
// bytes or connections. It prints its listen address.
func limitMain(args []string) error {
	if len(args) != 3 {
		return errors.New("usage: limit receive|send DIR BYTES, " +
			"or limit answer|flush|commit|replicate DIR CONNECTIONS")
	}
	n, err := strconv.ParseInt(args[2], 10, 64)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	var files []*os.File
	if args[0] == "send" {
		files, err = createCachedFiles(args[1], n)
		if err != nil {
			return err
		}
	}
	fmt.Println(l.Addr())
	switch args[0] {
	case "answer":
		return limitRelay(l, args[1], int(n), relayOptions{writes: 1})
	case "commit":
		return limitRelay(l, args[1], int(n), relayOptions{writes: 2})
	case "replicate":
		return limitRelay(l, args[1], int(n), relayOptions{writes: 2, followers: clusterSize - 1})
	case "flush":
		return limitFlush(l, args[1], int(n))
	}
	conn, err := l.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	if args[0] == "send" {
		for _, f := range files {
			if _, err := io.Copy(conn, f); err != nil { // sendfile
				return err
			}
		}
	} else if err := limitReceive(conn, args[1], n); err != nil {
		return err
	}
	conn.Read(make([]byte, 1)) // stay alive until the client has sampled the CPU time
	return nil
}

// limitReceive copies n bytes from conn to unlinked files, then acknowledges with one byte.
func limitReceive(conn net.Conn, dir string, n int64) error {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	buf := make([]byte, limitReadBytes)
	table := crc32.MakeTable(crc32.Castagnoli)
	var f *os.File // never closed, so that the pages stay cached like a broker's
	remaining := 0
	sum := uint32(0)
	for n > 0 {
		var m int
		var readErr error
		err := raw.Read(func(fd uintptr) bool {
			m, readErr = syscall.Read(int(fd), buf)
			return readErr != syscall.EAGAIN
		})
		if err := errors.Join(err, readErr); err != nil || m <= 0 {
			return errors.Join(err, io.ErrUnexpectedEOF)
		}
		sum = crc32.Update(sum, table, buf[:m])
		if remaining < m {
			f, err = createUnlinked(dir)
			if err != nil {
				return err
			}
			remaining = limitFileBytes
		}
		if _, err := f.Write(buf[:m]); err != nil {
			return err
		}
		remaining -= m
		n -= int64(m)
	}
	_, err = conn.Write([]byte{byte(sum)})
	return err
}

func createUnlinked(dir string) (*os.File, error) {
	name := filepath.Join(dir, fmt.Sprint("limit-", time.Now().UnixNano()))
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	return f, os.Remove(name)
}

// createCachedFiles writes files of n bytes in total, which leaves them in the page cache.
func createCachedFiles(dir string, n int64) (files []*os.File, err error) {
	block := make([]byte, 1<<20)
	for n > 0 {
		f, err := createUnlinked(dir)
		if err != nil {
			return nil, err
		}
		for remaining := int64(limitFileBytes); remaining > 0 && n > 0; {
			m, err := f.Write(block[:min(n, remaining, int64(len(block)))])
			if err != nil {
				return nil, err
			}
			remaining -= int64(m)
			n -= int64(m)
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}
