package vfs

import (
	"os"
	"strconv"
	"strings"
)

// BootID returns a string that changes whenever fsys may have lost unsynced writes because its
// machine restarted. It is empty if the platform has none.
func BootID(fsys FS) string {
	switch fsys := fsys.(type) {
	case osFS:
		id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
		return strings.TrimSpace(string(id))
	case *injectFS:
		return BootID(fsys.fs)
	case interface{ Unwrap() FS }:
		return BootID(fsys.Unwrap())
	case *Mem:
		return strconv.Itoa(fsys.boots)
	}
	return ""
}
