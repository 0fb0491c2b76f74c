package config

import (
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
)

// homePrefix matches the ways to write a home directory that a shell would have expanded.
var homePrefix = regexp.MustCompile(`^(?:~([\w.-]*)|\$HOME|\$\{HOME\})(?:/|$)`)

// ExpandHome replaces a leading ~, ~USER or $HOME in a path, unless the path exists as it is.
func ExpandHome(path string) string { return expandHome(path, os.Getenv("HOME")) }

func expandHome(path, home string) string {
	prefix := homePrefix.FindStringSubmatch(path)
	if prefix == nil {
		return path
	}
	if _, err := os.Lstat(path); err == nil {
		return path // an earlier release may have created it
	}
	owner, err := user.Current()
	if prefix[1] != "" {
		owner, err = user.Lookup(prefix[1])
		home = ""
	}
	if home == "" && err == nil {
		home = owner.HomeDir
	}
	if home == "" {
		return path
	}
	return filepath.Join(home, path[len(prefix[0]):])
}

// expandDirs expands the settings that name directories. Files are expanded when they are opened.
// A directory that still begins like a variable would be created under that name.
func (l *loader) expandDirs() error {
	for _, key := range []string{
		"log.dirs", "log.dir", "metadata.log.dir", "http.console.schema.dir",
	} {
		e, ok := l.entries[key]
		dirs := []string{strings.TrimSpace(e.value)}
		if strings.HasPrefix(key, "log.") {
			dirs = splitList(e.value, false)
		}
		if !ok || !strings.ContainsAny(e.value, "~$") {
			continue
		}
		for i := range dirs {
			dirs[i] = expandHome(dirs[i], l.env["HOME"])
			if _, err := os.Lstat(dirs[i]); err != nil && unexpanded.MatchString(dirs[i]) {
				return &Error{
					Key: key, Value: e.value, Allowed: "an absolute path",
					Reason: "only a shell would replace the start of this path",
				}
			}
		}
		e.value = strings.Join(dirs, ",")
		l.entries[key] = e
	}
	return nil
}

var unexpanded = regexp.MustCompile(`^(~|\$\w)`)
