package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"oncelog/config"
	"oncelog/security/setup"
)

// explainPermission adds a suggested fix to an error about an unwritable data directory.
func explainPermission(err error, cfg *config.Broker) error {
	cause, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return err
	}
	failed, _ := filepath.Abs(cause.Path)
	for _, configured := range append(slices.Clone(cfg.LogDirs()), cfg.String("metadata.log.dir")) {
		dir, _ := filepath.Abs(configured)
		related := strings.HasPrefix(failed+"/", dir+"/") || strings.HasPrefix(dir, failed+"/")
		if configured == "" || !related {
			continue
		}
		switch {
		case errors.Is(cause, syscall.EROFS):
			return fmt.Errorf("%w: mount a writable volume at %s, or set log.dirs to one",
				cause, dir)
		case errors.Is(cause, fs.ErrPermission):
			fix := fmt.Sprintf("chown -R %d:%d %s && chmod -R u+rwX %[3]s",
				os.Geteuid(), os.Getegid(), setup.ShellQuote(dir))
			if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
				fix = fmt.Sprintf("install -d -o %d -g %d %s",
					os.Geteuid(), os.Getegid(), setup.ShellQuote(dir))
			}
			return fmt.Errorf("%w: user id %d cannot write to %s; run as root (for a container, "+
				"on the mounted directory): %s",
				cause, os.Geteuid(), dir, fix)
		}
	}
	return err
}
