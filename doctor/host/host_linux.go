package host

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"oncelog/internal/cgroup"
	"oncelog/protocol/report"
)

// fileSystems are by the magic numbers of statfs(2).
var fileSystems = map[uint32]string{
	unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "xfs", unix.BTRFS_SUPER_MAGIC: "btrfs",
	0x2fc12fc1: "zfs", unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs",
	unix.OVERLAYFS_SUPER_MAGIC: "overlay", unix.NFS_SUPER_MAGIC: "nfs",
	unix.CIFS_SUPER_MAGIC: "smbfs", unix.SMB2_SUPER_MAGIC: "smbfs", unix.V9FS_MAGIC: "9p",
	unix.FUSE_SUPER_MAGIC: "fuse",
}

func describeVolume(path string, d *report.HostDir) {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) == nil {
		d.FileSystem = fileSystems[uint32(st.Type)]
		d.Inodes = int64(st.Files)
		d.FreeInodes = int64(st.Ffree)
	}
}

func synchronized(root fs.FS) *bool {
	// A system call filter, such as systemd's, may kill the process for adjtimex.
	if status := cgroup.Read(root, "/proc/self/status"); status == "" ||
		field(status, "Seccomp:") != 0 {
		return nil
	}
	state, err := unix.Adjtimex(new(unix.Timex)) // without modes, it only reads
	if err != nil {
		return nil
	}
	return new(state != unix.TIME_ERROR)
}
