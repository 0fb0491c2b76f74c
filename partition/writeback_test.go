package partition

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// TestWritebackErrorIsNeverLost fails the writeback of each kind of file, before or after the cache
// had a reason to close it. Either the file was synced by then, or the stop is not clean.
func TestWritebackErrorIsNeverLost(t *testing.T) {
	for _, ext := range []string{
		log.ExtLog, log.ExtIndex, log.ExtTimeIndex, log.ExtTxnIndex, log.ExtSnapshot,
		logdir.ExtWindow,
	} {
		for _, steps := range []string{
			"fail", "fail idle", "idle fail", "fail evict", "evict fail", "kill fail",
			"kill fail idle",
		} {
			t.Run(ext+" "+steps, func(t *testing.T) {
				disk := vfs.NewMem()
				n := open(t, disk, topicConfig(t, "index.interval.bytes", "1"))
				if strings.Contains(steps, "evict") {
					n.env.fileCache = log.NewFileCache(disk, 8)
				}
				p := n.lead()
				mustProduce(t, p, spec{pid: 5, txn: true})
				endTxn(t, p, 5, 0, false)
				p.mu.Lock()
				_, err := p.prepareAdvanceLocked(2)
				p.mu.Unlock()
				if err != nil {
					t.Fatal(err)
				}
				lost := false
				for step := range strings.FieldsSeq(steps) {
					switch step {
					case "fail":
						lost = disk.FailWriteback(p.path(0, ext)) ||
							disk.FailWriteback(p.path(2, ext))
						continue
					case "kill":
						n.Abandon()
						n = open(t, disk, n.topic)
						p = n.lead()
					case "idle":
						n.env.fileCache.CloseIdle()
						n.env.fileCache.CloseIdle()
					case "evict":
						for c := 'A'; c <= 'Z' && p.Err() == nil; c++ {
							mustProduce(t, n.leadAs(string(c), n.topic), spec{})
						}
					}
					if offline := errors.Is(p.Err(), syscall.EIO); offline != lost {
						t.Errorf("lost: %v, but after %s the partition has error %v",
							lost, step, p.Err())
					}
				}
				if synced := steps == "idle fail" || steps == "evict fail"; lost == synced {
					t.Errorf("there were unsynced writes to lose: %v", lost)
				}
				err = errors.Join(p.Err(), n.Close())
				clean := slices.Contains(listDir(t, disk, "/data"), logdir.CleanShutdownFile)
				if clean == lost || (err != nil) != lost || lost && p.log.RecoveryPoint() > 0 {
					t.Errorf("lost: %v, clean stop: %v, recovery point %d, error %v",
						lost, clean, p.log.RecoveryPoint(), err)
				}
			})
		}
	}
}

func TestTopicIDSurvivesFailedWriteback(t *testing.T) {
	disk := vfs.NewMem()
	p := open(t, disk, topicConfig(t)).lead()
	p.createFiles()
	if !disk.FailWriteback("/data/t-0/" + logdir.MetadataFile) {
		t.Fatal("nothing was lost")
	}
	mustProduce(t, p, spec{})
	if id, err := logdir.ReadTopicID(disk, p.dir); err != nil || id != p.id {
		t.Error(id, err)
	}
}

// The error surfaces when the move closes the replica.
func TestMoveDoesNotHideWritebackError(t *testing.T) {
	disk := vfs.NewMem()
	d := mustOpenDirs(t, disk, "/a", "/b")
	p := d.leadIn(t, 0, "t", 0)
	mustProduce(t, p, spec{})
	disk.FailWriteback(p.path(0, log.ExtLog))
	if _, err := d.Move(t.Context(), p, d.IDs()[1], start); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
	wantCode(t, d.Get("t", 0).Err(), kerr.KafkaStorageError)
	err := d.Close()
	if err != nil || slices.Contains(listDir(t, disk, "/a"), logdir.CleanShutdownFile) {
		t.Error(err, listDir(t, disk, "/a"))
	}
}
