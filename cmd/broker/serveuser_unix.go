//go:build unix

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

// becomeServiceUser gives up root for good if the data are those of the service's user. The
// service could not use the files that root would write. An image has no systemd, and no service.
func becomeServiceUser(dirs []string, log *slog.Logger) error {
	if os.Geteuid() != 0 || !hasSystemd() {
		return nil
	}
	owner, err := user.Lookup(installedUser)
	if err != nil {
		return nil // There is no service.
	}
	uid, _ := strconv.Atoi(owner.Uid) // Unix has numbers.
	gid, _ := strconv.Atoi(owner.Gid)
	if !slices.ContainsFunc(dirs, func(dir string) bool { return userOf(dir) == uid }) {
		return nil
	}
	if name := findRootsData(dirs); name != "" {
		log.Warn(`running as root, who owns some of the data; before the service starts, run `+
			`"chown -R oncelog:" on the data directories`, slog.String("file", name))
		return nil
	}
	var groups []int
	ids, _ := owner.GroupIds() // The primary group is enough for the data.
	for _, id := range ids {
		if n, err := strconv.Atoi(id); err == nil {
			groups = append(groups, n)
		}
	}
	_ = syscall.Setgroups(groups) // A user namespace may forbid it.
	if err := errors.Join(syscall.Setgid(gid), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("run this as the user %s, who owns the data: %w", installedUser, err)
	}
	log.Info("running as the user who owns the data", slog.String("user", installedUser))
	return nil
}

// userOf returns -1 if there is no such file.
func userOf(name string) int {
	var st syscall.Stat_t
	if syscall.Stat(name, &st) != nil {
		return -1
	}
	return int(st.Uid)
}

// findRootsData returns a log's file that a broker has written as root, or "".
func findRootsData(dirs []string) (found string) {
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir+"/", func(name string, _ fs.DirEntry, _ error) error {
			if filepath.Ext(name) == ".log" && filepath.Dir(name) != filepath.Clean(dir) &&
				userOf(name) == 0 {
				found = name
				return fs.SkipAll
			}
			return nil
		})
	}
	return found
}
