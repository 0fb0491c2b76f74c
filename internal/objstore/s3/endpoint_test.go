package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"oncelog/internal/objstore"
)

// A handlerTransport answers requests without a connection.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	withETag(http.HandlerFunc(h))(w, r)
	resp := w.Result()
	resp.ContentLength = int64(w.Body.Len())
	resp.Request = r
	return resp, nil
}

// openOffline returns a store that cannot dial. h receives its requests to any host.
func openOffline(t *testing.T, text string, h http.HandlerFunc) *Store {
	t.Helper()
	setKey(t)
	u, err := objstore.ParseURL(text)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Open(u)
	if err != nil {
		t.Fatal(err)
	}
	s.transport.Proxy = nil
	s.transport.DialContext = func(_ context.Context, _, address string) (net.Conn, error) {
		t.Errorf("the store dials %s", address)
		return nil, errors.ErrUnsupported
	}
	s.transport.Protocols = new(http.Protocols)
	s.transport.Protocols.SetHTTP1(true) // HTTP/2 would claim the scheme https
	s.transport.RegisterProtocol("http", handlerTransport(h))
	s.transport.RegisterProtocol("https", handlerTransport(h))
	return s
}

func TestWhichServerIsAsked(t *testing.T) {
	const (
		general  = "AWS_ENDPOINT_URL=http://all.test:9000/ "
		specific = "AWS_ENDPOINT_URL_S3=https://s3.test "
		regional = "https://logs.s3.eu-west-1.amazonaws.com/a"
		dual     = "https://logs.s3.dualstack.eu-west-1.amazonaws.com/a"
		private  = "bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com"
	)
	for _, c := range []struct{ env, query, want string }{
		{"", "", regional},
		{"", "dualstack=true", dual},
		{"", "endpoint=https://s3.eu-west-1.amazonaws.com", regional},
		{"", "endpoint=https://s3.dualstack.eu-west-1.amazonaws.com", dual},
		{"", "endpoint=https://" + private, "https://logs." + private + "/a"},
		{general, "", "http://all.test:9000/logs/a"},
		{general + "AWS_ENDPOINT_URL_S3=", "dualstack=true", "http://all.test:9000/logs/a"},
		{general + specific, "", "https://s3.test/logs/a"},
		{general + specific, "endpoint=https://own.test", "https://own.test/logs/a"},
		{general, "endpoint=https://s3.amazonaws.com", regional},
		{"AWS_ENDPOINT_URL=nonsense", "endpoint=https://own.test", "https://own.test/logs/a"},
		{general + specific + ignoreVariable + "=TRUE", "", regional},
		{specific + ignoreVariable + "=false", "", "https://s3.test/logs/a"},
	} {
		t.Run("", func(t *testing.T) {
			for pair := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(pair, "=")
				t.Setenv(name, value)
			}
			var got string
			s := openOffline(t, "s3://logs?region=eu-west-1&"+c.query,
				func(_ http.ResponseWriter, r *http.Request) { got = r.URL.String() })
			err := objstore.PutBytes(t.Context(), s, "a", nil)
			if err != nil || got != c.want {
				t.Errorf("%+v: %s, %v", c, got, err)
			}
		})
	}
}

func TestMalformedVariableFailsEveryCallWithoutARequest(t *testing.T) {
	for _, value := range []string{
		"s3.test:9000", "https://s3.test/path", "https://key:" + secret + "@s3.test", "http://-s3",
	} {
		t.Setenv("AWS_ENDPOINT_URL", value)
		s := openOffline(t, "s3://logs", func(_ http.ResponseWriter, r *http.Request) {
			t.Errorf("%s: the store asks %s", value, r.URL)
		})
		_, _, got := s.Get(t.Context(), "a", 0, -1)
		_, listed := s.Dirs(t.Context())
		for _, err := range []error{
			got, listed, s.Delete(t.Context(), "a"), objstore.PutBytes(t.Context(), s, "a", nil),
		} {
			if text := fmt.Sprint(err); !strings.HasPrefix(text, "AWS_ENDPOINT_URL ") ||
				!strings.Contains(text, ignoreVariable) || strings.Contains(text, secret) {
				t.Errorf("%s: %v", value, err)
			}
		}
	}
}

func TestErrorsNameTheVariableThatChoseTheServer(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse(w, r, 404, "NoSuchKey")
	}))
	defer server.Close()
	setKey(t)
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	s, err := Open(objstore.URL{Bucket: "logs", Region: "eu-1"})
	if err != nil || s.url.Endpoint != server.Listener.Addr().String() {
		t.Fatalf("%+v, %v", s, err)
	}
	defer s.Close()
	_, _, err = s.Get(t.Context(), "a", 0, -1)
	if !errors.Is(err, objstore.ErrMissing) || objstore.DamagedKey(err) != "a" ||
		!strings.Contains(err.Error(), "AWS_ENDPOINT_URL names the server 127.0.0.1:") {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

func TestRefusalNamesTheHost(t *testing.T) {
	for _, c := range []struct {
		url, code, want string
		status          int
	}{
		{"s3://logs", "InvalidAccessKeyId", "at logs.s3.amazonaws.com:", 403},
		{"s3://logs?region=eu-west-1", "AccessDenied", "at logs.s3.eu-west-1.amazonaws.com:", 403},
		{"s3://s3.example.com/logs", "NoSuchBucket", "at s3.amazonaws.com:", 404},
		{"s3://logs?endpoint=https://s3.test", "InvalidAccessKeyId", "at s3.test:", 403},
	} {
		s := openOffline(t, c.url, func(w http.ResponseWriter, r *http.Request) {
			refuse(w, r, c.status, c.code)
		})
		_, err := s.Dirs(t.Context())
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) ||
			strings.Contains(text, "endpoint=") == strings.Contains(c.url, "endpoint=") {
			t.Errorf("%s: %v", c.url, err)
		}
	}
}

// The object is larger than those that minio-go's Client would upload in parts.
func TestOnlyUploadsAskForEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	object := make([]byte, 17<<20)
	for query, want := range map[string]string{
		"": " ", "sse=AES256": "AES256 ", "sse=aws:kms": "aws:kms ",
		"sse=aws:kms&sse-kms-key-id=alias/a":      "aws:kms alias/a",
		"sse=aws:kms:dsse&sse-kms-key-id=alias/a": "aws:kms:dsse alias/a",
	} {
		var got []string
		s := openOffline(t, "s3://logs?region=eu-west-1&"+query,
			func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				sent := r.Header.Get(header)
				got = append(got, r.Method+" "+sent+" "+r.Header.Get(header+"-Aws-Kms-Key-Id"))
				if sent != "" &&
					!strings.Contains(r.Header.Get("Authorization"), strings.ToLower(header)) {
					t.Errorf("%s: the header is not signed", query)
				}
				w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			})
		err := objstore.PutBytes(t.Context(), s, "a", object)
		if err == nil {
			_, err = objstore.Exists(t.Context(), s, "a")
		}
		if err != nil || strings.Join(got, ",") != "PUT "+want+",GET  " {
			t.Errorf("%s: %q, %v", query, got, err)
		}
	}
}

func TestDeniedUploadMentionsEncryption(t *testing.T) {
	for query, want := range map[string]string{
		"": "add sse=AES256", "&sse=AES256": "must allow sse=AES256", "&sse=aws:kms": "the KMS key",
	} {
		s := openOffline(t, "s3://logs?region=eu-west-1"+query,
			func(w http.ResponseWriter, r *http.Request) { refuse(w, r, 403, "AccessDenied") })
		err := objstore.PutBytes(t.Context(), s, "a", nil)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", query, err)
		}
	}
}

func TestArchivedObjectIsNeitherDamageNorAwaited(t *testing.T) {
	setKey(t)
	serve(t, "", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, r, 403, "InvalidObjectState")
	}, func(t *testing.T, s *Store) {
		patient := objstore.Patient(s, func(err error) { t.Errorf("it waits after: %v", err) })
		_, err := objstore.ReadAll(t.Context(), patient, "a", 1)
		if !errors.Is(err, objstore.ErrLasting) || errors.Is(err, objstore.ErrDamaged) ||
			!strings.Contains(err.Error(), "s3://logs/prod/a is archived: bring it back") {
			t.Error(err)
		}
	})
}
