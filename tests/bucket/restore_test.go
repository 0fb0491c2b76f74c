package bucket

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"testing"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// logsOf returns the segments of each partition, concatenated.
func logsOf(t *testing.T, disk vfs.FS, dirs []string) map[string][]byte {
	logs := map[string][]byte{}
	for _, dir := range dirs {
		entries, _ := disk.ReadDir(dir)
		for _, e := range entries {
			files, _ := disk.ReadDir(path.Join(dir, e.Name()))
			for _, f := range files {
				if strings.HasSuffix(f.Name(), ".log") || f.Name() == "partition.metadata" {
					data, err := vfs.ReadFile(disk, path.Join(dir, e.Name(), f.Name()), 1<<20)
					must(t, err)
					logs[e.Name()] = append(logs[e.Name()], data...)
				}
			}
		}
	}
	return logs
}

func TestRestoreLosesPowerAtEachStep(t *testing.T) {
	s := startSite(t, 1)
	s.run("kafka-topics --create --topic orders --partitions 3 --config segment.ms=1", 0)
	for _, p := range "001122" {
		s.run("produce orders --transaction <a --partition "+string(p), 0)
	}
	s.run("backup now", 0)
	s.Kill()
	cfg, _, err := config.Load(config.LoadOptions{Set: []string{"log.dirs=/a,/b"}})
	must(t, err)
	o := bucket.RestoreOptions{Config: cfg, MetadataDir: "/a/raft", Store: open(t, s.url)}
	o.Backup, err = bucket.Selection{}.Find(t.Context(), o.Store)
	must(t, err)
	restore := func(disk vfs.FS) error {
		o.FS = disk
		o.Stores = memraft.New()
		_, err := bucket.Restore(t.Context(), o)
		return err
	}
	var mu sync.Mutex
	var crashed []*vfs.Mem
	disk := vfs.NewMem()
	rng := rand.New(rand.NewPCG(1, 2))
	crash := func(op vfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind.Changes() {
			crashed = append(crashed, disk.CrashClone(rng))
		}
		return nil
	}
	var done, total int64
	o.Progress = func(d, t int64) {
		done = d
		total = t
	}
	must(t, restore(vfs.Inject(disk, crash)))
	if done == 0 || done != total {
		t.Errorf("the progress ends at %d of %d", done, total)
	}
	for range 20 {
		crash(vfs.Op{Kind: vfs.OpSync})
	}
	want := logsOf(t, disk, cfg.LogDirs())
	if len(want) != 3 {
		t.Fatalf("%d partitions", len(want))
	}
	for step, disk := range crashed {
		_, journal := disk.Stat(path.Join("/a", bucket.JournalFile))
		_, formatted := disk.Stat(path.Join("/a", logdir.PropertiesFile))
		if !errors.Is(journal, fs.ErrNotExist) || formatted != nil { // else a node would start
			must(t, restore(disk))
		}
		got := logsOf(t, disk, cfg.LogDirs())
		for name := range want {
			if !bytes.Equal(got[name], want[name]) || len(got) != len(want) {
				t.Fatalf("after step %d of %d, %s differs", step, len(crashed), name)
			}
		}
	}
}
