package schema

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	registryTimeout = 3 * time.Second
	retryAfter      = 10 * time.Second // how long a failure is cached
	maxReferences   = 64               // of one schema, including indirect ones
	maxCached       = 512              // schemas
	maxCachedBytes  = 4 << 20          // of their text, and so of one schema with its references
)

var (
	errNoRegistry = errors.New("set http.console.schema.registry.url, or choose a schema")
	errSlow       = errors.New("the registry did not answer in time")
)

// registry is a client of Confluent's schema registry.
type registry struct {
	base     string
	user     *url.Userinfo
	client   http.Client
	mu       sync.Mutex
	cache    map[int32]cached
	order    []int32 // the keys of cache, oldest first
	sumBytes int
}

type cached struct {
	schema *registered
	err    error
	at     time.Time
	bytes  int
}

// registered is a schema of the registry. A JSON Schema has neither field.
type registered struct {
	avro  *avroType
	proto *protoFile
}

// registryEntry is the registry's answer for an id or for a version of a subject.
type registryEntry struct {
	ID         int32
	Schema     string
	SchemaType string
	References []struct {
		Name, Subject string
		Version       int
	}
	Message string // of an error

	name string // under which it is referenced
}

func newRegistry(address, userInfo string) (*registry, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("the registry's address must start with http:// or https://")
	}
	r := &registry{cache: map[int32]cached{}}
	if userInfo != "" {
		user, password, _ := strings.Cut(userInfo, ":")
		r.user = url.UserPassword(user, password)
	}
	r.base = u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/")
	r.client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	r.client.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	return r, nil
}

func (r *registry) byID(ctx context.Context, id int32, wait time.Duration) (*registered, error) {
	r.mu.Lock()
	c, ok := r.cache[id]
	r.mu.Unlock()
	if ok && (c.err == nil || time.Since(c.at) < retryAfter) {
		return c.schema, c.err
	}
	if wait <= 0 {
		return nil, errSlow
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	c = cached{}
	c.schema, c.bytes, c.err = r.load(limited, fmt.Sprintf("/schemas/ids/%d", id))
	if c.at = time.Now(); ctx.Err() == nil {
		r.remember(id, c)
	}
	return c.schema, c.err
}

func (r *registry) remember(id int32, c cached) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, ok := r.cache[id]
	if !ok {
		r.order = append(r.order, id)
	}
	r.cache[id] = c
	r.sumBytes += c.bytes - old.bytes
	for len(r.order) > maxCached || r.sumBytes > maxCachedBytes {
		r.sumBytes -= r.cache[r.order[0]].bytes
		delete(r.cache, r.order[0])
		r.order = slices.Delete(r.order, 0, 1)
	}
}

func (r *registry) latest(ctx context.Context, subject string) (int32, *registered, error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	entry, err := r.get(ctx, versionPath(subject, "latest"))
	if err != nil {
		return 0, nil, err
	}
	found, err := r.byID(ctx, entry.ID, registryTimeout)
	return entry.ID, found, err
}

func versionPath(subject string, version any) string {
	// The dots are escaped so that no subject is a relative path.
	if subject = url.PathEscape(subject); strings.Trim(subject, ".") == "" {
		subject = strings.ReplaceAll(subject, ".", "%2E")
	}
	return fmt.Sprintf("/subjects/%s/versions/%v", subject, version)
}

// load fetches and compiles a schema, and returns the size of its text.
func (r *registry) load(ctx context.Context, path string) (*registered, int, error) {
	var entries []registryEntry // each after those that it references
	seen, size := map[string]bool{}, 0
	var visit func(path, name string) error
	visit = func(path, name string) error {
		if seen[path+" "+name] {
			return nil
		}
		seen[path+" "+name] = true
		entry, err := r.get(ctx, path)
		if err != nil {
			return err
		}
		if size += len(entry.Schema); size > maxCachedBytes || len(seen) > maxReferences+1 {
			return errors.New("the schema has too many references")
		}
		if entry.SchemaType == "JSON" {
			entry.References = nil
		}
		for _, ref := range entry.References {
			if err := visit(versionPath(ref.Subject, ref.Version), ref.Name); err != nil {
				return fmt.Errorf("reference %s: %w", ref.Name, err)
			}
		}
		entry.name = name
		entries = append(entries, entry)
		return nil
	}
	if err := visit(path, "schema.proto"); err != nil {
		return nil, 0, err
	}
	found, err := compileEntries(entries)
	return found, size, err
}

func compileEntries(entries []registryEntry) (found *registered, err error) {
	found = new(registered)
	switch root := entries[len(entries)-1]; root.SchemaType {
	case "JSON":
	case "", "AVRO":
		var cache avro.SchemaCache
		for _, entry := range entries {
			if found.avro, err = parseAvro(&cache, entry.Schema); err != nil {
				return nil, err
			}
		}
	case "PROTOBUF":
		files := map[string]*descriptorpb.FileDescriptorProto{}
		for i, entry := range entries {
			if i == len(entries)-1 && files[entry.name] != nil {
				entry.name, root.name = "_"+entry.name, "_"+entry.name
			}
			if files[entry.name], err = parseProto(entry.name, entry.Schema); err != nil {
				return nil, err
			}
		}
		found.proto, err = linkProto(files[root.name],
			func(path string) *descriptorpb.FileDescriptorProto { return files[path] })
	default:
		err = fmt.Errorf("the schema type %q is not supported", root.SchemaType)
	}
	return found, err
}

func (r *registry) get(ctx context.Context, path string) (entry registryEntry, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base+path, nil)
	if err != nil {
		return entry, err
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if r.user != nil {
		password, _ := r.user.Password()
		req.SetBasicAuth(r.user.Username(), password)
	}
	resp, err := r.client.Do(req)
	if err == nil {
		defer resp.Body.Close()
		err = json.NewDecoder(io.LimitReader(resp.Body, 2*MaxFileBytes)).Decode(&entry)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return entry, errSlow
	case resp == nil:
		return entry, fmt.Errorf("the registry is unreachable: %w", errors.Unwrap(err))
	case resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden:
		return entry, fmt.Errorf(
			"the registry answered %d; check http.console.schema.registry.user.info",
			resp.StatusCode)
	case resp.StatusCode != http.StatusOK:
		return entry, fmt.Errorf("the registry answered %s",
			strings.TrimSpace(fmt.Sprintf("%d %.200s", resp.StatusCode, entry.Message)))
	case err != nil || entry.Schema == "":
		return entry, errors.New("the registry's answer is too large, or is not a schema")
	}
	return entry, nil
}

// encode converts JSON to the wire format.
func (s *registered) encode(id int32, text string) ([]byte, error) {
	frame := appendFrame(nil, id)
	switch {
	case s.avro != nil:
		data, err := s.avro.encode(text)
		return append(frame, data...), err
	case s.proto != nil:
		t, _, err := s.proto.indexed([]byte{0})
		if err != nil {
			return nil, err
		}
		data, err := t.encode(text)
		return append(append(frame, 0), data...), err
	}
	return append(frame, text...), nil
}
