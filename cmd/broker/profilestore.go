package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/internal/spelling"
)

const (
	// localProfile stands for the broker on this machine. It has no file.
	localProfile = "local"

	profileSuffix = ".properties"
	currentFile   = "current"
	bootstrapKey  = "bootstrap.servers"
)

var profileName = regexp.MustCompile(`^\w[\w.@+-]{0,99}$`)

// A profileDir holds one client properties file for each profile, and the name of the profile in
// use. Each file is replaced atomically, so concurrent commands need no lock. It is "" if the user
// has no configuration directory.
type profileDir string

func (p *process) profiles() profileDir {
	if dir := p.getenv("ONCELOG_PROFILE_DIR"); dir != "" {
		return profileDir(dir)
	}
	base := p.getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(base) {
		base = filepath.Join(cmp.Or(p.getenv("HOME"), p.getenv("USERPROFILE")), ".config")
	}
	if !filepath.IsAbs(base) {
		return ""
	}
	return profileDir(filepath.Join(base, "oncelog", "profiles"))
}

func (d profileDir) path(name string) string { return filepath.Join(string(d), name+profileSuffix) }

// names returns the sorted names of the profiles.
func (d profileDir) names() (names []string) {
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), profileSuffix)
		if ok && profileName.MatchString(name) && name != localProfile {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// current returns the name of the profile in use.
func (d profileDir) current() (string, error) {
	// A service account's home directory may be missing, a file, or someone else's.
	if _, err := os.Stat(filepath.Join(string(d), currentFile)); d == "" || err != nil {
		return localProfile, nil
	}
	text, err := config.ReadText(filepath.Join(string(d), currentFile))
	return cmp.Or(strings.TrimSpace(text), localProfile), err
}

func (d profileDir) use(name string) error { return d.write(currentFile, name+"\n") }

// check returns an error unless the profile exists.
func (d profileDir) check(name string) error {
	names := append(d.names(), localProfile)
	if slices.Contains(names, name) {
		return nil
	}
	return fmt.Errorf("there is no profile %.100q%s", name,
		cmp.Or(spelling.Hint(name, names), `: see "oncelog profile list"`))
}

// read returns the client properties of a profile other than localProfile.
func (d profileDir) read(name string) (map[string]string, error) {
	if err := d.check(name); err != nil {
		return nil, err
	}
	values, err := config.ReadClientFile(d.path(name))
	if err == nil && values[bootstrapKey] == "" {
		err = fmt.Errorf("%s lacks %s", d.path(name), bootstrapKey)
	}
	return values, err
}

func (d profileDir) save(name string, values map[string]string) error {
	var text string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		text += key + "=" + config.EscapeProperty(values[key]) + "\n"
	}
	return d.write(name+profileSuffix, text)
}

// write replaces a file with one that only the user can read.
func (d profileDir) write(file, text string) error {
	if d == "" {
		return errors.New("there is no directory for profiles: set HOME or ONCELOG_PROFILE_DIR")
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(string(d), ".new-") // with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(string(d), file))
}

// connectionKey matches the client properties that a profile keeps. Others, such as group.id,
// belong to one application and would change what the commands do.
var connectionKey = regexp.MustCompile(`^(bootstrap\.servers|security\.protocol|` +
	registryKey + `|` + registryUserKey + `|` +
	`(ssl|sasl)\.[a-z0-9_.]+|(request|default\.api)\.timeout\.ms|retry\.backoff\.ms)$`)

// importProfile returns the connection of a client's properties file, with absolute paths, and the
// keys that it has left out.
func importProfile(file string) (values map[string]string, omitted []string, err error) {
	if file == "-" {
		file = "/dev/stdin"
	}
	values, err = config.ReadClientFile(file)
	if err != nil {
		return nil, nil, err
	}
	values[bootstrapKey] = cmp.Or(values[bootstrapKey], values["metadata.broker.list"])
	delete(values, "metadata.broker.list")
	looksLikeKey := regexp.MustCompile(`^[a-z]+(\.[a-z]+)+$`) // a stray line may be a secret
	for key, value := range values {
		path, isURL := strings.CutPrefix(value, "file:")
		switch {
		case !connectionKey.MatchString(key):
			delete(values, key)
			if looksLikeKey.MatchString(key) && value != "" {
				omitted = append(omitted, key)
			}
		case strings.HasSuffix(key, ".location"):
			values[key] = anchor(value, filepath.Dir(file))
		case strings.HasSuffix(key, ".url") && isURL:
			values[key] = "file:" + anchor(path, filepath.Dir(file))
		}
	}
	slices.Sort(omitted)
	return values, omitted, nil
}

// anchor returns the absolute path of a file in the working directory, where clients look for it,
// or else in dir. It returns any other path as it is.
func anchor(path, dir string) string {
	path = config.ExpandHome(strings.TrimSpace(path))
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	for _, candidate := range []string{path, filepath.Join(dir, path)} {
		if _, err := os.Stat(candidate); !errors.Is(err, fs.ErrNotExist) {
			if absolute, err := filepath.Abs(candidate); err == nil {
				return absolute
			}
		}
	}
	return path
}
