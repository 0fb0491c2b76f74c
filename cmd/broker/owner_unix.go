//go:build unix

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// asOwner runs f as the owner of dir if the process is root's. So the broker can read what f
// writes, and f fails on a file that the broker could not read.
func asOwner(dir string, f func() error) error {
	var st syscall.Stat_t
	if os.Geteuid() != 0 || syscall.Stat(dir, &st) != nil || st.Uid == 0 {
		return f()
	}
	var groups []int
	if owner, err := user.LookupId(fmt.Sprint(st.Uid)); err == nil {
		ids, _ := owner.GroupIds()
		for _, id := range ids {
			if n, err := strconv.Atoi(id); err == nil {
				groups = append(groups, n)
			}
		}
	}
	gid := os.Getegid()
	_ = syscall.Setgroups(groups) // a user namespace may forbid it
	err := errors.Join(syscall.Setegid(int(st.Gid)), syscall.Seteuid(int(st.Uid)))
	if err != nil {
		return fmt.Errorf("run this as user %d, who owns %s: %w", st.Uid, dir, err)
	}
	return errors.Join(f(), syscall.Seteuid(0), syscall.Setegid(gid))
}

// checkWritable reports why this user cannot use or create a directory.
func checkWritable(dir string) error {
	err := unix.Access(dir, unix.W_OK|unix.X_OK)
	if parent := filepath.Dir(dir); errors.Is(err, unix.ENOENT) && parent != dir {
		return checkWritable(parent)
	}
	return err
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	st := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

// chownTree gives away a directory that only root can enter, and so changes that one last. It
// leaves out a file with several names, which may belong to something else.
func chownTree(dir string, uid, gid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := root.Lstat(name)
		if err != nil || !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink > 1 {
			return err
		}
		return root.Lchown(name, uid, gid)
	})
	if err != nil {
		return err
	}
	return root.Lchown(".", uid, gid)
}
