package cgroup

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Dirs returns the directories of the process's group and its ancestors, innermost first, in each
// hierarchy that may have a controller such as "memory" or "cpu".
func Dirs(root fs.FS, controller string) (dirs []string) {
	for _, m := range findMounts(root, controller) {
		for dir := m.group; ; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(m.point, dir))
			if dir == "/" {
				break
			}
		}
	}
	return dirs
}

// MemoryLimit returns the lowest limit of the process's group and its ancestors, in bytes, or
// math.MaxInt64.
func MemoryLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	for _, dir := range Dirs(root, "memory") {
		for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			text := strings.TrimSpace(Read(root, path.Join(dir, name)))
			if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 {
				limit = min(limit, n)
			}
		}
	}
	return limit
}

// A hierarchy is a mounted tree of groups.
type hierarchy struct {
	point string
	group string // the process's group below point; clean, and begins with a slash
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// findMounts locates the process's groups, of cgroup v1 and v2. See cgroups(7) and
// proc_pid_mountinfo(5).
func findMounts(root fs.FS, controller string) (mounts []hierarchy) {
	controls := func(list string) bool {
		return slices.Contains(strings.Split(list, ","), controller)
	}
	groups := map[string]string{} // by file system type
	for line := range strings.SplitSeq(Read(root, "/proc/self/cgroup"), "\n") {
		switch f := strings.SplitN(line, ":", 3); {
		case len(f) < 3:
		case f[1] == "":
			groups["cgroup2"] = f[2]
		case controls(f[1]):
			groups["cgroup"] = f[2]
		}
	}
	for line := range strings.Lines(Read(root, "/proc/self/mountinfo")) {
		before, after, _ := strings.Cut(line, " - ")
		mount := strings.Fields(before)
		system := strings.Fields(after)
		if len(mount) < 5 || len(system) < 3 || groups[system[0]] == "" ||
			system[0] == "cgroup" && !controls(system[2]) {
			continue
		}
		// A container mounts a subtree, while the group is named from the host's root.
		subtree := strings.TrimSuffix(mountEscapes.Replace(mount[3]), "/") + "/"
		if group, ok := strings.CutPrefix(groups[system[0]]+"/", subtree); ok {
			mounts = append(mounts, hierarchy{
				mountEscapes.Replace(mount[4]), path.Join("/", group),
			})
		}
	}
	if len(mounts) == 0 {
		return []hierarchy{{"/sys/fs/cgroup", "/"}, {"/sys/fs/cgroup/" + controller, "/"}}
	}
	return mounts
}

// Read returns a file of /proc or /sys, or "" if it cannot be read.
func Read(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	return string(b)
}
