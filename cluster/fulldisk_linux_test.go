package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/clustertest"
	"oncelog/internal/testenv"
)

// A full disk does not cause an election. Requests fail with a retriable error, and acknowledged
// changes are durable.
func TestFullDiskKeepsLeadership(t *testing.T) {
	disk := clustertest.SmallDisk(t, 24)
	dir := filepath.Join(disk, "raft")
	c := mustOpen(t, Options{Dir: dir, Failed: func(err error) { t.Error("store failed:", err) }})
	mustRegister(t, c, 1)
	term := c.raft.CurrentTerm()
	free := clustertest.FillDisk(t, disk)
	created := 0
	create := func() error {
		err := kerr.ErrorForCode(createCodes(c, t.Context(), fmt.Sprint("topic-", created))[0])
		if err == nil {
			created++
		}
		return err
	}
	var frees []func()
	for rejected := 0; rejected < 20; {
		switch err := create(); {
		case errors.Is(err, kerr.KafkaStorageError):
			rejected++
		case err != nil:
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, ballastFile)); err != nil && len(frees) == 0 {
			frees = append(frees, clustertest.FillDisk(t, disk)) // use up the ballast's space
		}
	}
	if c.raft.State() != raft.Leader || c.raft.CurrentTerm() != term || created == 0 {
		t.Errorf("%v in term %d, was %d; %d topics",
			c.raft.State(), c.raft.CurrentTerm(), term, created)
	}
	if c.Image().NumTopics() != created {
		t.Errorf("%d topics, want %d", c.Image().NumTopics(), created)
	}
	for _, f := range append(frees, free) {
		f()
	}
	for range 3 {
		if err := create(); err != nil {
			t.Error(err)
		}
	}
	mustClose(t, c)
	c = mustOpen(t, Options{Dir: dir})
	defer mustClose(t, c)
	if c.Image().NumTopics() != created {
		t.Errorf("%d topics after a restart, want %d", c.Image().NumTopics(), created)
	}
}

func TestStartAfterFullDisk(t *testing.T) {
	disk := clustertest.SmallDisk(t, 5)
	dir := filepath.Join(disk, "raft")
	spare := filepath.Join(disk, "spare")
	for pages := 0; pages < 10; pages += testenv.Size(4, 1) {
		noError(t, errors.Join(os.RemoveAll(dir),
			os.WriteFile(spare, make([]byte, pages*4096), 0o644)))
		free := clustertest.FillDisk(t, disk)
		noError(t, os.Remove(spare))
		for range 2 {
			if err := startAndStop(t, dir, 1); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%d free pages: %v", pages, err)
			}
		}
		free()
		noError(t, startAndStop(t, dir, 2))
	}
}
