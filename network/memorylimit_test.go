package network

import (
	"math"
	"testing"
	"testing/fstest"

	"oncelog/internal/cgroup"
)

func TestMemoryLimitIsThatOfTheOwnCgroup(t *testing.T) {
	const (
		v2 = "35 24 0:30 / /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw,nsdelegate\n"
		v1 = "37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n" +
			"40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" +
			"46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n"
	)
	type files = map[string]string
	for _, c := range []struct {
		name, cgroup, mounts string
		files                files
		want                 int64
	}{
		{"MemoryMax", "0::/system.slice/oncelog.service", v2, files{
			"system.slice/oncelog.service/memory.max": "500", "system.slice/memory.max": "max",
			"system.slice/other.service/memory.max": "1"}, 500},
		{"MemoryHigh", "0::/a", v2, files{"a/memory.max": "500", "a/memory.high": "400"}, 400},
		{"ancestor", "0::/a/b/c", v2, files{"a/b/c/memory.max": "900", "a/memory.max": "300"}, 300},
		{"v2 container", "0::/", v2, files{"memory.max": "200"}, 200},
		{"v1 nested", "4:memory:/a/b\n1:cpu:/x\n0::/", v1, files{
			"memory/a/b/memory.limit_in_bytes": "9223372036854771712",
			"memory/a/memory.limit_in_bytes":   "700",
			"memory/x/memory.limit_in_bytes":   "1"}, 700},
		{"v1 subtree", `4:cpu,memory:/m\x2d1/inner`, `40 36 0:36 /m\134x2d1 /sys/fs/cgroup/a\040b ro - cgroup cgroup rw,cpu,memory`,
			files{
				"a b/memory.limit_in_bytes": "800", "a b/inner/memory.limit_in_bytes": "600",
			}, 600},
		{"no proc", "", "", files{"memory.max": "100"}, 100},
		{"unlimited", "0::/a", v2, files{"a/memory.max": "max"}, math.MaxInt64},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":    {Data: []byte(c.cgroup + "\n")},
			"proc/self/mountinfo": {Data: []byte(c.mounts)},
		}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := cgroup.MemoryLimit(root); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}
