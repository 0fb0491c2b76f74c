package host

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"oncelog/protocol/report"
)

func describeVolume(path string, d *report.HostDir) {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) == nil {
		d.FileSystem = unix.ByteSliceToString(st.Fstypename[:])
		d.Inodes = int64(st.Files)
		d.FreeInodes = int64(st.Ffree)
	}
}

func synchronized(fs.FS) *bool { return nil }
