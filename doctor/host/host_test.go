package host

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/protocol/report"
)

func TestLimitsAreReadFromBothVersionsOfControlGroups(t *testing.T) {
	const stat = "nr_periods 40\nnr_throttled 7\n"
	for _, files := range []map[string]string{
		{"cpu.max": "50000 100000\n", "cpu.stat": stat, "memory.max": "4096\n"},
		{
			"cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n",
			"cpu/cpu.stat": stat, "memory/memory.limit_in_bytes": "4096\n",
		},
	} {
		root := fstest.MapFS{
			".dockerenv": {}, "proc/self/fd/0": {},
			"proc/meminfo":     {Data: []byte("MemTotal:  8 kB\nMemAvailable:  4 kB\n")},
			"proc/self/status": {Data: []byte("RssAnon:\t 2 kB\nVmSwap:\t 1 kB\n")},
		}
		for name, text := range files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
		}
		var got report.Host
		readProcess(root, &got)
		want := report.Host{
			Container: true, OpenFiles: 1, CPUQuota: 0.5, Periods: 40, Throttled: 7,
			LimitBytes:  4096,
			MemoryBytes: 8192, AvailableBytes: 4096, ResidentBytes: 2048, SwappedBytes: 1024,
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%v: %+v", files, got)
		}
	}
}

func TestProbeLeavesNothingBehind(t *testing.T) {
	dir := t.TempDir()
	d := probeDir(vfs.OS, filepath.Join(dir, "not", "yet"), 0)
	if left, _ := os.ReadDir(dir); len(left) > 0 || len(d.SyncMicros) != 1 || d.TotalBytes == 0 {
		t.Errorf("%+v, and %v is left", d, left)
	}
	if d := probeDir(vfs.OS, os.DevNull, 0); d.Error == "" {
		t.Errorf("%+v", d)
	}
}

func TestProbeIsNotRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, _, err := config.Load(config.LoadOptions{Set: []string{"log.dirs=/data"}})
		if err != nil {
			t.Fatal(err)
		}
		p := Prober{FS: vfs.NewMem()}
		p.probe(cfg)
		p.FS.MkdirAll("/data/orders-0", 0o755)
		soon := p.probe(cfg)[0]
		time.Sleep(probeInterval)
		later := p.probe(cfg)[0]
		if soon.Partitions != 0 || later.Partitions != 1 || len(later.SyncMicros) != maxSyncs {
			t.Errorf("%+v, then %+v", soon, later)
		}
	})
}
