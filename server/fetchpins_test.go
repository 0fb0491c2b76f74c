package server

import (
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"oncelog/internal/vfs"
)

// countingFS counts the files that are open.
type countingFS struct {
	vfs.FS
	open atomic.Int64
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (c *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, &c.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

// A fetch with an offset out of range waits for a confirmation, here behind a long poll. The client
// disconnects, so that wait never runs and cannot release the records of the other partition.
func TestAbandonedFetchPinsNoSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := memoryStorage(t)
		files := &countingFS{FS: o.FS}
		o.FS = files
		o.Listen = listenInMemory
		s, stop := startStoppable(t, o)
		c := dial(t, s)
		c.createTopic("t", 2)
		c.produce("t", 0, batch(t, 1, 10))

		poll := fetchRequest(12, "t", 1, 0)
		poll.MinBytes = 1
		poll.MaxWaitMillis = 60_000
		c.send(poll)
		req := fetchRequest(12, "t", 0, 0, 1)
		req.Topics[0].Partitions[1].FetchOffset = 99
		c.send(req)
		synctest.Wait()
		c.conn.Close()
		synctest.Wait()

		stop()
		if n := files.open.Load(); n != 0 {
			t.Errorf("%d files are open after the stop", n)
		}
	})
}
