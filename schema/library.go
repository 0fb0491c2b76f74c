package schema

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
)

const (
	// MaxFileBytes limits a schema file.
	MaxFileBytes = 1 << 20

	maxUploads        = 64
	maxUploadBytes    = 2 << 20 // of all uploads
	maxNameBytes      = 200
	maxDirEntries     = 2000
	maxDirectoryBytes = 16 << 20
)

var extensions = []string{".avsc", ".proto", ".desc", ".pb", ".binpb", ".protoset"}

// Options are the operator's settings. Each is optional.
type Options struct {
	Dir              string // searched recursively
	RegistryURL      string
	RegistryUserInfo string // user:password
}

// A Library holds schemas. It is safe for concurrent use. The zero value has only uploads.
type Library struct {
	dir      string
	registry *registry

	mu      sync.Mutex // held while files are read and compiled
	stamp   string     // names, sizes and times of the directory's files
	files   []*source
	uploads []*source // newest first
}

// NewLibrary returns a library. It does not touch the directory or the registry.
func NewLibrary(o Options) (l *Library, err error) {
	l = &Library{dir: o.Dir}
	if o.RegistryURL != "" {
		l.registry, err = newRegistry(o.RegistryURL, o.RegistryUserInfo)
	}
	return l, err
}

// HasRegistry reports whether a registry is configured.
func (l *Library) HasRegistry() bool { return l.registry != nil }

// Files returns the owner's uploads, and the files that are in the directory now.
func (l *Library) Files(owner string) []File {
	l.mu.Lock()
	defer l.mu.Unlock()
	files := []File{}
	for _, s := range l.visibleLocked(owner) {
		files = append(files, s.File)
	}
	return files
}

// Codec returns the codec for a format, or for a type of one of the owner's [Library.Files]. An
// empty choice is Auto.
func (l *Library) Codec(owner, choice string) (*Codec, error) {
	c := &Codec{choice: cmp.Or(choice, Auto), registry: l.registry}
	switch c.choice {
	case Auto, Text, JSON, Hex, Number, Protobuf, Registry:
		return c, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.visibleLocked(owner) {
		if c.file = s.types[choice]; c.file != nil {
			return c, nil
		}
	}
	return nil, fmt.Errorf("there is no format or schema %.200q; an upload is lost in a restart",
		choice)
}

// Upload adds a schema for its owner, or replaces the one of that name. It may use the owner's
// other files. The oldest uploads of all owners make room for it.
func (l *Library) Upload(owner, name string, data []byte) (File, error) {
	switch {
	case len(data) > MaxFileBytes:
		return File{}, fmt.Errorf("a schema may have at most %d KiB", MaxFileBytes>>10)
	case name == "" || len(name) > maxNameBytes || !isText([]byte(name)) ||
		strings.ContainsAny(name, "#\t\r\n"):
		return File{}, fmt.Errorf("a schema needs a name of up to %d characters, without #",
			maxNameBytes)
	}
	s := parseSource(name, data)
	if s.avro != "" && path.Ext(name) == "" { // so that it is not the name of a format
		s.Name += ".avsc"
	}
	s.owner, s.Uploaded = owner, true
	l.mu.Lock()
	defer l.mu.Unlock()
	compile([]*source{s}, slices.DeleteFunc(l.visibleLocked(owner), s.replaces))
	if s.Problem != "" {
		return File{}, errors.New(s.Problem)
	}
	l.uploads = slices.Insert(slices.DeleteFunc(l.uploads, s.replaces), 0, s)
	total := 0
	for i, upload := range l.uploads {
		if total += upload.size; total > maxUploadBytes || i == maxUploads {
			l.uploads = slices.Delete(l.uploads, i, len(l.uploads))
			break
		}
	}
	return s.File, nil
}

func (s *source) replaces(old *source) bool {
	return old.Uploaded && old.owner == s.owner && old.Name == s.Name
}

// Remove removes an upload, if it exists.
func (l *Library) Remove(owner, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	gone := &source{File: File{Name: name}, owner: owner}
	l.uploads = slices.DeleteFunc(l.uploads, gone.replaces)
}

func (l *Library) visibleLocked(owner string) (visible []*source) {
	for _, s := range l.uploads {
		if s.owner == owner {
			visible = append(visible, s)
		}
	}
	if l.dir != "" {
		l.refreshLocked()
	}
	return append(visible, l.files...)
}

// refreshLocked compiles the directory again if a file has changed.
func (l *Library) refreshLocked() {
	dir := os.DirFS(l.dir)
	names, stamp, listErr := listSchemas(dir)
	if stamp += fmt.Sprint(listErr); stamp == l.stamp {
		return
	}
	l.stamp, l.files = stamp, nil
	for _, name := range names {
		s, err := readSource(dir, name)
		if err != nil {
			s = &source{File: File{Name: name, Problem: err.Error()}}
		}
		l.files = append(l.files, s)
	}
	compile(l.files, nil)
	if listErr != nil {
		l.files = append(l.files, &source{File: File{Name: l.dir, Problem: listErr.Error()}})
	}
}

func readSource(dir fs.FS, name string) (*source, error) {
	if info, err := fs.Stat(dir, name); err == nil && info.Size() > MaxFileBytes {
		return nil, fmt.Errorf("the file has more than %d KiB", MaxFileBytes>>10)
	}
	data, err := fs.ReadFile(dir, name)
	return parseSource(name, data), err
}

func listSchemas(dir fs.FS) (names []string, stamp string, err error) {
	var stamps strings.Builder
	entries, total := 0, int64(0)
	err = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		switch entries++; {
		case err != nil && name == ".":
			return err
		case entries > maxDirEntries || total > maxDirectoryBytes:
			return fmt.Errorf("only the first %d files and %d MiB are read",
				maxDirEntries, maxDirectoryBytes>>20)
		case name != "." && strings.HasPrefix(entry.Name(), "."):
			if entry.IsDir() { // such as .git, or Kubernetes' ..data
				return fs.SkipDir
			}
		case slices.Contains(extensions, strings.ToLower(path.Ext(name))):
			if info, err := fs.Stat(dir, name); err == nil && info.Mode().IsRegular() {
				names, total = append(names, name), total+min(info.Size(), MaxFileBytes)
				fmt.Fprintln(&stamps, name, info.Size(), info.ModTime().UnixNano(), info.Mode())
			}
		}
		return nil
	})
	return names, stamps.String(), err
}
