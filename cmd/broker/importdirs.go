package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/inspect"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// privateMode is that of a directory until its import is complete.
const privateMode = 0o700

// topDirs returns the directories of a node, apart from those that lie in another.
func topDirs(cfg *config.Broker) (top []string) {
	var all []string
	for _, dir := range append(slices.Clone(cfg.LogDirs()), cfg.MetadataHome()) {
		abs, _ := filepath.Abs(dir) // The command reports a working directory that is gone.
		all = append(all, abs)
	}
	slices.Sort(all)
	for _, dir := range all {
		holds := func(t string) bool { return strings.HasPrefix(dir+"/", t+"/") }
		if !slices.ContainsFunc(top, holds) {
			top = append(top, dir)
		}
	}
	return top
}

// makeNewDirs creates those directories of a node that are missing, and returns them.
func makeNewDirs(cfg *config.Broker, mode fs.FileMode) (made []string, _ error) {
	for _, dir := range topDirs(cfg) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := vfs.MakeDir(vfs.OS, dir); err != nil {
			return made, err
		}
		made = append(made, dir)
		info, err := os.Stat(dir)
		if err == nil {
			err = os.Chmod(dir, info.Mode()&(mode|fs.ModeSetgid)) // It keeps to the umask.
		}
		if err != nil {
			return made, err
		}
	}
	return made, nil
}

// removeEmpty removes the directories that have stayed empty.
func removeEmpty(dirs []string) {
	for _, dir := range dirs {
		_ = os.Remove(dir) // It fails on the others.
	}
}

// A sourceAccess says who may read the sources of an import.
type sourceAccess struct {
	uid, gid int
	mode     fs.FileMode
	secured  bool
}

// readSourceAccess returns the owner of the first source, and the rights that all of them give.
// It returns nil if none exists.
func readSourceAccess(sources []string) (a *sourceAccess) {
	for _, source := range sources {
		dir, _ := filepath.Abs(source)
		dir = inspect.LogDirOf(vfs.OS, dir)
		info, err := os.Stat(dir)
		if err != nil {
			continue // The import reports it.
		}
		uid, gid := ownerOf(info)
		if a == nil {
			a = &sourceAccess{uid: uid, gid: gid, mode: 0o775}
		}
		a.mode &= info.Mode().Perm() | privateMode
		if gid != a.gid {
			a.mode &^= 0o070
		}
		a.secured = a.secured || inspect.IsSecured(vfs.OS, dir)
	}
	return a
}

// grant gives a new directory the owner and the mode of the sources. Only root can change the
// owner.
func (a *sourceAccess) grant(dir string) error {
	mode := a.mode
	if os.Geteuid() == 0 {
		if err := chownTree(dir, a.uid, a.gid); err != nil {
			return err
		}
	} else if os.Chown(dir, -1, a.gid) != nil {
		mode &^= 0o070 // Those rights were meant for another group.
	}
	return os.Chmod(dir, mode)
}

// importPrivately runs an import so that no further user can read the records in a new directory.
func (p *process) importPrivately(o inspect.ImportOptions, run func() error) error {
	access := readSourceAccess(o.Sources)
	if access == nil || o.DryRun {
		return run()
	}
	unfinished := unfinishedDirs(o.Config)
	made, err := makeNewDirs(o.Config, privateMode)
	if err == nil {
		err = run()
	}
	if err != nil {
		removeEmpty(made)
		return err
	}
	for _, dir := range append(made, unfinished...) {
		if err := access.grant(dir); err != nil {
			return err
		}
	}
	for _, dir := range topDirs(o.Config) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&^access.mode&0o001 != 0 {
			p.notef("Warning: every user can enter %s, unlike the source. Run: chmod o= %s", dir,
				setup.ShellQuote(dir))
		}
	}
	if access.secured && !inspect.IsSecured(vfs.OS, o.Config.MetadataHome()) {
		p.notef(`Warning: the source was secured, but the copy has no security. Run "oncelog ` +
			`secure" with the same settings before the node starts.`)
	}
	return nil
}

// unfinishedDirs returns the directories that an interrupted import has left private.
func unfinishedDirs(cfg *config.Broker) []string {
	if interrupted, _ := inspect.Interrupted(vfs.OS, cfg.LogDirs()[0]); !interrupted {
		return nil
	}
	return slices.DeleteFunc(topDirs(cfg), func(dir string) bool {
		info, err := os.Lstat(dir)
		if err != nil {
			return true
		}
		uid, _ := ownerOf(info)
		return uid != 0 || info.Mode().Perm() != privateMode
	})
}
