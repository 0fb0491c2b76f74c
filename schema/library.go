package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// MaxFileBytes limits a schema file.
	MaxFileBytes = 1 << 20

	maxUploads     = 64
	maxUploadBytes = 2 << 20 // of all uploads
	maxNameBytes   = 200
)

// Options are the operator's settings. Each is optional.
type Options struct {
	Dir              string // searched recursively
	RegistryURL      string
	RegistryUserInfo string // user:password

	// DecoderArg is the argument that makes this executable call [ServeDecoder]. Without it,
	// schemas are parsed in this process, with no limit on time or memory.
	DecoderArg string
	Metrics    prometheus.Registerer
}

// A Library holds schemas. It is safe for concurrent use. The zero value has only uploads.
type Library struct {
	dir      *directory
	registry *registry
	pool     *pool

	mu      sync.Mutex
	uploads []*source // newest first
}

// NewLibrary returns a library. It does not touch the directory or the registry.
func NewLibrary(o Options) (l *Library, err error) {
	l = new(Library)
	if o.DecoderArg != "" {
		l.pool = newPool(o.DecoderArg)
		if o.Metrics != nil {
			o.Metrics.MustRegister(l.pool.ended)
		}
	}
	if o.Dir != "" {
		l.dir = &directory{path: o.Dir, pool: l.pool}
	}
	if o.RegistryURL != "" {
		l.registry, err = newRegistry(o.RegistryURL, o.RegistryUserInfo)
	}
	return l, err
}

// Close stops reading the directory, and ends the decoder processes.
func (l *Library) Close() {
	if l.dir != nil {
		l.dir.close()
	}
	if l.pool != nil {
		l.pool.close()
	}
}

// HasRegistry reports whether a registry is configured.
func (l *Library) HasRegistry() bool { return l.registry != nil }

// Files returns the owner's uploads, and the files that are in the directory now.
func (l *Library) Files(owner string) []File {
	files := []File{}
	for _, s := range l.visible(owner) {
		files = append(files, s.File)
	}
	return files
}

// Codec returns the codec for a format, or for a type of one of the owner's [Library.Files]. An
// empty choice is Auto.
func (l *Library) Codec(owner, choice string) (*Codec, error) {
	c := &Codec{choice: cmp.Or(choice, Auto), registry: l.registry, pool: l.pool, dir: l.dir}
	switch c.choice {
	case Auto, Text, JSON, Hex, Number, Protobuf, Registry:
		return c, nil
	}
	err := fmt.Errorf("there is no format or schema %.200q; an upload is lost in a restart", choice)
	for _, s := range l.visible(owner) {
		message, ok := strings.CutPrefix(choice, s.Name+"#")
		if slices.Contains(s.Types, choice) {
			c.file = s.bundle
			if ok {
				c.message = message
			}
			return c, nil
		}
		if s.Problem != "" && (ok || choice == s.Name) {
			err = fmt.Errorf("schema %s: %s", s.Name, s.Problem)
		}
	}
	return nil, err
}

// Upload adds a schema for its owner, or replaces the one of that name. It may use the owner's
// other files. The oldest uploads of any owner are evicted to make room.
func (l *Library) Upload(owner, name string, data []byte) (File, error) {
	switch {
	case len(data) > MaxFileBytes:
		return File{}, fmt.Errorf("a schema may have at most %d KiB", MaxFileBytes>>10)
	case name == "" || len(name) > maxNameBytes || !isText([]byte(name)) ||
		strings.ContainsAny(name, "#\t\r\n"):
		return File{}, fmt.Errorf("a schema needs a name of up to %d characters, without #",
			maxNameBytes)
	}
	ctx := context.Background()
	left := l.pool.allow()
	s := l.pool.load(ctx, left, source{
		File: File{Name: name, Uploaded: true}, owner: owner,
		document: newDocument(name, "", slices.Clone(data)),
	}, nil)
	if s.standalone.Avro && path.Ext(name) == "" { // so that it is not the name of a format
		s.Name += ".avsc"
		s.Types = []string{s.Name}
	}
	if len(s.standalone.Needs) > 0 {
		others := slices.DeleteFunc(l.visible(owner), func(other *source) bool {
			return s.replaces(other) || other.bundle == nil || other.retry
		})
		if needed := newCatalog(others).needed(s); len(needed) > 0 {
			s = l.pool.load(ctx, left, *s, needed)
		}
	}
	if s.Problem != "" {
		return File{}, errors.New(s.Problem)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uploads = slices.Insert(slices.DeleteFunc(l.uploads, s.replaces), 0, s)
	total := 0
	for i, upload := range l.uploads {
		total += len(upload.document.Data)
		if total > maxUploadBytes || i == maxUploads {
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

func (l *Library) visible(owner string) (visible []*source) {
	l.mu.Lock()
	for _, s := range l.uploads {
		if s.owner == owner {
			visible = append(visible, s)
		}
	}
	l.mu.Unlock()
	if l.dir != nil {
		visible = append(visible, l.dir.sources()...)
	}
	return visible
}
