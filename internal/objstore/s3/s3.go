package s3

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"oncelog/internal/objstore"
)

const (
	// stallTimeout ends a connection on which nothing moves. A request has no other deadline,
	// because an upload may be large.
	stallTimeout = 30 * time.Second
	attempts     = 3
	// maxPageBytes bounds any response but an object, because minio-go decodes it without a limit.
	maxPageBytes = 16 << 20
)

// A Store is a prefix of a bucket.
type Store struct {
	url       objstore.URL // with the endpoint of the environment
	variable  string       // the variable that named the endpoint, or ""
	unusable  error        // the variable is malformed, so there is no server to ask
	refuser   atomic.Value // the host that has last answered with an error
	client    *minio.Core
	login     *credentials.Credentials
	transport *http.Transport
}

// Open returns the store at u. It makes no request. A malformed variable fails the calls of the
// store and not Open, so that a node still starts and serves its local logs.
func Open(u objstore.URL) (*Store, error) { return OpenAs(u, nil) }

// OpenAs is like Open. Unless the result of login is zero, it replaces the login of the
// environment. login may be nil, and is called again after a refusal.
func OpenAs(u objstore.URL, login func() (objstore.Login, error)) (*Store, error) {
	var provider credentials.Provider = new(credentials.FileAWSCredentials)
	if u.Instance {
		provider = new(credentials.IAM)
	} else if os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		provider = new(credentials.EnvAWS)
	}
	provider = checkedProvider{provider, u.Instance}
	if login != nil && !u.Instance {
		provider = &givenProvider{Provider: provider, login: login}
	}
	s := &Store{url: u, login: credentials.New(provider)}
	s.variable, s.unusable = findEndpoint(&s.url)
	if s.variable != "" && u.Region == "" { // the variables belong together
		u.Region = regionVariable()
	}
	s.transport = &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dial, MaxIdleConnsPerHost: 32,
		IdleConnTimeout: stallTimeout / 2, DisableCompression: true,
		WriteBufferSize: 64 << 10, ReadBufferSize: 64 << 10,
	}
	lookups := map[string]minio.BucketLookupType{
		"path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
	}
	var err error
	s.client, err = minio.NewCore(cmp.Or(s.url.Endpoint, amazon), &minio.Options{
		Creds: s.login, Secure: !s.url.Plaintext,
		Transport: limitedTransport{s.transport, &s.refuser},
		Region:    u.Region, BucketLookup: lookups[u.Addressing], MaxRetries: attempts,
	})
	if err != nil && s.variable != "" {
		s.unusable = malformed(s.variable, errors.New("has an invalid host name"))
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	// minio-go replaces an Amazon host name even if the user has chosen it.
	s.client.SetS3EnableDualstack(u.DualStack || strings.Contains(s.url.Endpoint, ".dualstack."))
	return s, nil
}

// Close closes the idle connections.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// A checkedProvider never falls back to anonymous requests. It also hides the errors of a file's
// parser, which quote its lines.
type checkedProvider struct {
	credentials.Provider
	instance bool
}

func (p checkedProvider) RetrieveWithCredContext(
	c *credentials.CredContext,
) (credentials.Value, error) {
	v, err := p.Provider.RetrieveWithCredContext(c)
	if err != nil && p.instance {
		return v, fmt.Errorf("the instance has no credentials: %w", err)
	}
	if err != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, errors.New("there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and " +
			"AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE to a readable file with both, " +
			"or add credentials=instance to the URL")
	}
	return v, nil
}

// A givenProvider prefers a login to that of its Provider. Its caller serializes the calls.
type givenProvider struct {
	credentials.Provider
	login func() (objstore.Login, error)
	inUse bool
}

func (p *givenProvider) RetrieveWithCredContext(
	c *credentials.CredContext,
) (credentials.Value, error) {
	l, err := p.login()
	p.inUse = err == nil && l.ID != ""
	if err == nil && !p.inUse {
		return p.Provider.RetrieveWithCredContext(c)
	}
	return credentials.Value{
		AccessKeyID: l.ID, SecretAccessKey: l.Secret, SessionToken: l.Token,
		SignerType: credentials.SignatureV4,
	}, err
}

func (p *givenProvider) IsExpired() bool { return !p.inUse && p.Provider.IsExpired() }

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: stallTimeout / 3}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return watchedConn{conn}, nil
}

// A watchedConn extends both deadlines in each call, so that a long upload does not end the wait
// for its response.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // Read reports a closed connection
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(p)
}

// A limitedTransport bounds the responses. It also notes which host sends an error, because
// minio-go derives that name from the bucket and its region, and does not report it.
type limitedTransport struct {
	http.RoundTripper
	refuser *atomic.Value
}

func (t limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		t.refuser.Store(req.URL.Host)
	}
	if err == nil && (req.URL.RawQuery != "" || req.Method != http.MethodGet ||
		resp.StatusCode >= http.StatusMultipleChoices) {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxPageBytes)
	}
	if err == nil && req.Method == http.MethodGet && req.URL.RawQuery == "" {
		if err := checkDownload(req, resp); err != nil {
			resp.Body.Close()
			return nil, err
		}
	}
	return resp, err
}

// An encryption asks the server to encrypt an upload. minio-go has no type for aws:kms:dsse.
type encryption struct{ algorithm, key string }

func (e encryption) Type() encrypt.Type {
	if e.algorithm == "AES256" {
		return encrypt.S3
	}
	return encrypt.KMS
}

func (e encryption) Marshal(h http.Header) {
	h.Set(encrypt.SseGenericHeader, e.algorithm)
	if e.key != "" {
		h.Set(encrypt.SseKmsKeyID, e.key)
	}
}

// Put implements objstore.Store.
func (s *Store) Put(ctx context.Context, key string, body *io.SectionReader) error {
	if s.unusable != nil {
		return s.unusable
	}
	sum := md5.New()
	buf := make([]byte, min(body.Size()+1, 256<<10))
	if _, err := io.CopyBuffer(sum, io.NewSectionReader(body, 0, body.Size()), buf); err != nil {
		return err
	}
	o := minio.PutObjectOptions{DisableContentSha256: true}
	if s.url.SSE != "" {
		o.ServerSideEncryption = encryption{s.url.SSE, s.url.KMSKey}
	}
	info, err := s.client.PutObject(ctx, s.url.Bucket, s.url.Prefix+key,
		io.NewSectionReader(body, 0, body.Size()), body.Size(),
		base64.StdEncoding.EncodeToString(sum.Sum(nil)), "", o)
	if err == nil && info.ETag == "" { // a gateway may have answered in place of the server
		return s.confirm(ctx, key, body.Size())
	}
	return s.explainUpload(err, key)
}

// confirm returns an error unless an object has a size.
func (s *Store) confirm(ctx context.Context, key string, size int64) error {
	r, found, err := s.Get(ctx, key, 0, -1)
	if err == nil {
		r.Close()
	}
	if err != nil || found != size {
		return fmt.Errorf("the server has accepted %s, but does not have it: %w", key, errNotS3)
	}
	return nil
}

// Get implements objstore.Store.
func (s *Store) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	if s.unusable != nil {
		return nil, 0, s.unusable
	}
	var o minio.GetObjectOptions
	if length > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	} else if length == 0 {
		return http.NoBody, 0, nil
	} else if offset > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	r, info, _, err := s.client.GetObject(ctx, s.url.Bucket, s.url.Prefix+key, o)
	return r, info.Size, s.explain(err, key)
}

// sortedRun is the number of keys that List sorts at once.
const sortedRun = 100_000

// List implements objstore.Store. From the first key that is out of order, it sorts them in runs.
func (s *Store) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return s.ListAfter(ctx, dir, "")
}

// ListAfter serves objstore.ListAfter.
func (s *Store) ListAfter(ctx context.Context, dir, after string) iter.Seq2[string, error] {
	o := minio.ListObjectsOptions{Prefix: s.url.Prefix + dir, Recursive: true}
	if after != "" {
		o.StartAfter = s.url.Prefix + after
	}
	return func(yield func(string, error) bool) {
		last := ""
		ordered := true
		run := []string{}
		flush := func() bool {
			slices.Sort(run)
			for _, key := range run {
				if !yield(key, nil) {
					return false
				}
			}
			run = run[:0]
			return true
		}
		for object, err := range s.list(ctx, o) {
			if err != nil {
				yield("", err)
				return
			}
			key := object.key
			if key <= after { // not every server knows StartAfter
				continue
			}
			last, ordered, run = key, ordered && key >= last, append(run, key)
			if (ordered || len(run) == sortedRun) && !flush() {
				return
			}
		}
		flush()
	}
}

// Sizes serves objstore.Sizes.
func (s *Store) Sizes(ctx context.Context, dir string) (map[string]int64, error) {
	sizes := map[string]int64{}
	o := minio.ListObjectsOptions{Prefix: s.url.Prefix + dir, Recursive: true}
	for object, err := range s.list(ctx, o) {
		if err != nil {
			return nil, err
		}
		sizes[object.key] = object.size
	}
	return sizes, nil
}

// An entry is an object or a directory in a listing.
type entry struct {
	key  string
	size int64
}

func (s *Store) list(ctx context.Context, o minio.ListObjectsOptions) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		if s.unusable != nil {
			yield(entry{}, s.unusable)
			return
		}
		for object := range s.client.ListObjectsIter(ctx, s.url.Bucket, o) {
			if object.Err != nil {
				yield(entry{}, s.explain(object.Err, o.Prefix))
				return
			}
			if !yield(entry{strings.TrimPrefix(object.Key, s.url.Prefix), object.Size}, nil) {
				return
			}
		}
		if ctx.Err() != nil { // minio-go then ends the listing without an error
			yield(entry{}, ctx.Err())
		}
	}
}

// Dirs implements objstore.Store.
func (s *Store) Dirs(ctx context.Context) (names []string, err error) {
	for object, err := range s.list(ctx, minio.ListObjectsOptions{Prefix: s.url.Prefix}) {
		if err != nil {
			return nil, err
		}
		if name, ok := strings.CutSuffix(object.key, "/"); ok {
			names = append(names, name)
		}
	}
	return names, nil
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	if s.unusable != nil {
		return s.unusable
	}
	err := s.client.RemoveObject(ctx, s.url.Bucket, s.url.Prefix+key, minio.RemoveObjectOptions{})
	err = s.explain(err, key)
	if errors.Is(err, objstore.ErrMissing) {
		return nil
	}
	return err
}
