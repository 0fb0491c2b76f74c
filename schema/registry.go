package schema

import (
	"cmp"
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
	errUnknown    = errors.New("the registry answered 404")
	errSlow       = errors.New("the registry did not answer in time")
)

// registry is a client of Confluent's schema registry.
type registry struct {
	base     string
	userInfo string // user:password
	client   http.Client
	mu       sync.Mutex
	cache    map[schemaID]cached
	order    []schemaID // the keys of cache, oldest first
	sumBytes int
}

type cached struct {
	schema *bundle
	err    error
	at     time.Time
	bytes  int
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
}

func newRegistry(address, userInfo string) (*registry, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("the registry's address must start with http:// or https://")
	}
	r := &registry{userInfo: userInfo, cache: map[schemaID]cached{}}
	r.base = u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/")
	r.client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	r.client.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	return r, nil
}

func (r *registry) byID(ctx context.Context, id schemaID, wait time.Duration) (*bundle, error) {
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
	c.schema, c.bytes, c.err = r.load(limited, id.path())
	c.at = time.Now()
	if ctx.Err() == nil {
		r.remember(id, c)
	}
	return c.schema, c.err
}

func (r *registry) remember(id schemaID, c cached) {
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

func (r *registry) latest(ctx context.Context, subject string) (int32, *bundle, error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	entry, err := r.get(ctx, versionPath(subject, "latest"))
	if err != nil {
		return 0, nil, err
	}
	found, err := r.byID(ctx, schemaID{number: int64(entry.ID)}, registryTimeout)
	return entry.ID, found, err
}

func versionPath(subject string, version any) string {
	// The dots are escaped so that no subject is a relative path.
	subject = url.PathEscape(subject)
	if strings.Trim(subject, ".") == "" {
		subject = strings.ReplaceAll(subject, ".", "%2E")
	}
	return fmt.Sprintf("/subjects/%s/versions/%v", subject, version)
}

// load fetches a schema with its references, and returns the size of their text.
func (r *registry) load(ctx context.Context, path string) (*bundle, int, error) {
	var documents []document // the schema first
	seen := map[string]bool{}
	size := 0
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
		size += len(entry.Schema) + len(name)
		if size > maxCachedBytes || len(seen) > maxReferences+1 {
			return errors.New("the schema has too many references")
		}
		entry.SchemaType = cmp.Or(entry.SchemaType, avroKind)
		switch entry.SchemaType {
		case jsonKind:
			entry.References = nil
		case avroKind, protoKind:
		default:
			return fmt.Errorf("the schema type %q is not supported", entry.SchemaType)
		}
		documents = append(documents, newDocument(name, entry.SchemaType, []byte(entry.Schema)))
		for _, ref := range entry.References {
			if err := visit(versionPath(ref.Subject, ref.Version), ref.Name); err != nil {
				return fmt.Errorf("reference %s: %w", ref.Name, err)
			}
		}
		return nil
	}
	if err := visit(path, "(schema)"); err != nil {
		return nil, 0, err
	}
	return newBundle(documents...), size, nil
}

func (r *registry) get(ctx context.Context, path string) (entry registryEntry, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base+path, nil)
	if err != nil {
		return entry, err
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if r.userInfo != "" {
		user, password, _ := strings.Cut(r.userInfo, ":")
		req.SetBasicAuth(user, password)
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
	case resp.StatusCode == http.StatusNotFound:
		return entry, fmt.Errorf("%w%s", errUnknown,
			strings.TrimRight(fmt.Sprintf(" %.200s", entry.Message), " "))
	case resp.StatusCode != http.StatusOK:
		return entry, fmt.Errorf("the registry answered %s",
			strings.TrimSpace(fmt.Sprintf("%d %.200s", resp.StatusCode, entry.Message)))
	case err != nil || entry.Schema == "":
		return entry, errors.New("the registry's answer is too large, or is not a schema")
	}
	return entry, nil
}
