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
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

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
	url       objstore.URL
	client    *minio.Core
	login     *credentials.Credentials
	transport *http.Transport
}

// Open returns the store at u. It makes no request.
func Open(u objstore.URL) (*Store, error) {
	var provider credentials.Provider = new(credentials.FileAWSCredentials)
	if u.Instance {
		provider = new(credentials.IAM)
	} else if os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		provider = new(credentials.EnvAWS)
	}
	s := &Store{url: u, login: credentials.New(checkedProvider{provider, u.Instance})}
	s.transport = &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dial, MaxIdleConnsPerHost: 32,
		IdleConnTimeout: stallTimeout / 2, DisableCompression: true,
		WriteBufferSize: 64 << 10, ReadBufferSize: 64 << 10,
	}
	lookups := map[string]minio.BucketLookupType{
		"path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
	}
	var err error
	s.client, err = minio.NewCore(cmp.Or(u.Endpoint, "s3.amazonaws.com"), &minio.Options{
		Creds: s.login, Secure: !u.Plaintext, Transport: limitedTransport{s.transport},
		Region: u.Region, BucketLookup: lookups[u.Addressing], MaxRetries: attempts,
	})
	return s, err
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

type limitedTransport struct{ http.RoundTripper }

func (t limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil && (req.URL.RawQuery != "" || req.Method != http.MethodGet ||
		resp.StatusCode >= http.StatusMultipleChoices) {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxPageBytes)
	}
	return resp, err
}

// explain returns an error that says what to do. It omits the server's message for a refused
// login, which may quote the key or the token.
func (s *Store) explain(err error, key string) error {
	if err == nil {
		return nil
	}
	switch e := minio.ToErrorResponse(err); {
	case e.Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %s", objstore.ErrMissing, key)
	case e.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return objstore.Corrupt(key, "it is too short")
	case e.Code == minio.NoSuchBucket:
		return fmt.Errorf("the bucket %s does not exist: create it", s.url.Bucket)
	case e.Code == "RequestTimeTooSkewed":
		return errors.New("the bucket refuses this machine's clock: set it right")
	case e.StatusCode == http.StatusMovedPermanently, e.StatusCode == http.StatusTemporaryRedirect,
		e.Code == minio.AuthorizationHeaderMalformed:
		return fmt.Errorf("the bucket is in another region (%.64s): correct region in its URL",
			cmp.Or(e.Region, e.Code))
	case e.StatusCode == http.StatusForbidden, e.StatusCode == http.StatusUnauthorized,
		strings.Contains(e.Code, "Token"):
		s.login.Expire() // its file may have a new key
		return fmt.Errorf("the bucket refuses the key (%.64s): it needs the rights to list, get, "+
			"put and delete objects", e.Code)
	case e.StatusCode != 0:
		return fmt.Errorf("the bucket answers %d %.64s: %.200s", e.StatusCode, e.Code, e.Message)
	}
	return err
}

// Put implements objstore.Store.
func (s *Store) Put(ctx context.Context, key string, body *io.SectionReader) error {
	sum := md5.New()
	buf := make([]byte, min(body.Size()+1, 256<<10))
	if _, err := io.CopyBuffer(sum, io.NewSectionReader(body, 0, body.Size()), buf); err != nil {
		return err
	}
	_, err := s.client.PutObject(ctx, s.url.Bucket, s.url.Prefix+key,
		io.NewSectionReader(body, 0, body.Size()), body.Size(),
		base64.StdEncoding.EncodeToString(sum.Sum(nil)), "",
		minio.PutObjectOptions{DisableContentSha256: true})
	return s.explain(err, key)
}

// Get implements objstore.Store.
func (s *Store) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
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
	o := minio.ListObjectsOptions{Prefix: s.url.Prefix + dir, Recursive: true}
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
		for key, err := range s.list(ctx, o) {
			if err != nil {
				yield("", err)
				return
			}
			last, ordered, run = key, ordered && key >= last, append(run, key)
			if (ordered || len(run) == sortedRun) && !flush() {
				return
			}
		}
		flush()
	}
}

func (s *Store) list(ctx context.Context, o minio.ListObjectsOptions) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for object := range s.client.ListObjectsIter(ctx, s.url.Bucket, o) {
			if object.Err != nil {
				yield("", s.explain(object.Err, o.Prefix))
				return
			}
			if !yield(strings.TrimPrefix(object.Key, s.url.Prefix), nil) {
				return
			}
		}
		if ctx.Err() != nil { // minio-go then ends the listing without an error
			yield("", ctx.Err())
		}
	}
}

// Dirs implements objstore.Store.
func (s *Store) Dirs(ctx context.Context) (names []string, err error) {
	for key, err := range s.list(ctx, minio.ListObjectsOptions{Prefix: s.url.Prefix}) {
		if err != nil {
			return nil, err
		}
		if name, ok := strings.CutSuffix(key, "/"); ok {
			names = append(names, name)
		}
	}
	return names, nil
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	err := s.client.RemoveObject(ctx, s.url.Bucket, s.url.Prefix+key, minio.RemoveObjectOptions{})
	err = s.explain(err, key)
	if errors.Is(err, objstore.ErrMissing) {
		return nil
	}
	return err
}
