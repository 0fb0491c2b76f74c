package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/objstore"
	"oncelog/internal/testenv"
)

const secret = "very-secret"

// TestMain hides the endpoints of whoever runs the tests.
func TestMain(m *testing.M) {
	for _, name := range append(endpointVariables, ignoreVariable) {
		os.Unsetenv(name)
	}
	m.Run()
}

// serve runs f with a store whose connections all end at a handler in memory.
func serve(t *testing.T, query string, h http.HandlerFunc, f func(*testing.T, *Store)) {
	synctest.Test(t, func(t *testing.T) {
		l := testenv.NewListener("bucket")
		server := &http.Server{Handler: withETag(h)}
		go server.Serve(l)
		defer server.Close()
		u, err := objstore.ParseURL("s3://logs/prod?endpoint=http://s3.test&region=eu-1" + query)
		if err != nil {
			t.Fatal(err)
		}
		s, err := Open(u)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.transport.Proxy = nil
		s.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			conn, err := l.Dial()
			return watchedConn{conn}, err
		}
		f(t, s)
	})
}

// withETag makes a handler's answer to an upload look like that of a real server.
func withETag(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"0"`)
		h(w, r)
	}
}

func setKey(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
}

func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, secret)
}

func TestRefusals(t *testing.T) {
	setKey(t)
	for _, c := range []struct {
		status     int
		code, want string
		damaged    bool
	}{
		{404, "NoSuchKey", "an object is missing: a", true},
		{416, "InvalidRange", "too short", true},
		{404, "NoSuchBucket", "create it", false},
		{403, "RequestTimeTooSkewed", "clock", false},
		{403, "SignatureDoesNotMatch", "refuses the key", false},
		{400, "ExpiredToken", "refuses the key", false},
		{301, "PermanentRedirect", "another region", false},
		{307, "TemporaryRedirect", "another region", false},
	} {
		handle := func(w http.ResponseWriter, r *http.Request) { refuse(w, r, c.status, c.code) }
		serve(t, "", handle, func(t *testing.T, s *Store) {
			err := objstore.ReadAt(t.Context(), s, "a", make([]byte, 1), 0)
			if text := fmt.Sprint(err); !strings.Contains(text, c.want) ||
				strings.Contains(text, secret) ||
				errors.Is(err, objstore.ErrDamaged) != c.damaged {
				t.Errorf("%s: %v", c.code, err)
			}
		})
	}
}

func TestThrottledPutIsRepeatedWhole(t *testing.T) {
	setKey(t)
	for query, want := range map[string]string{
		"": "s3.test/logs/prod/a", "&addressing=virtual": "logs.s3.test/prod/a",
	} {
		var requests atomic.Int32
		serve(t, query, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) < attempts {
				refuse(w, r, 503, "SlowDown")
			} else if body, _ := io.ReadAll(r.Body); string(body) != "abc" ||
				r.Host+r.URL.Path != want ||
				r.Header.Get("Content-MD5") != "kAFQmDzST7DWlj99KOF/cg==" {
				t.Errorf("%s%s: %q, %v", r.Host, r.URL.Path, body, r.Header)
			}
		}, func(t *testing.T, s *Store) {
			err := objstore.PutBytes(t.Context(), s, "a", []byte("abc"))
			if err != nil || requests.Load() != attempts {
				t.Errorf("%d requests: %v", requests.Load(), err)
			}
		})
	}
}

func TestListingEndsWithAnErrorUnlessItIsWhole(t *testing.T) {
	setKey(t)
	var broken, cut atomic.Bool
	serve(t, "", func(w http.ResponseWriter, r *http.Request) {
		const page = "<ListBucketResult>%s<Contents><Key>prod/d/%s</Key></Contents>" +
			"</ListBucketResult>"
		if r.FormValue("continuation-token") == "" {
			fmt.Fprintf(w, page, "<IsTruncated>true</IsTruncated>"+
				"<NextContinuationToken>2</NextContinuationToken>", "1")
		} else if cut.Load() {
			fmt.Fprint(w, "<ListBucketResult><Contents>")
		} else if broken.Load() {
			refuse(w, r, 500, "InternalError")
		} else {
			fmt.Fprintf(w, page, "", "2")
		}
	}, func(t *testing.T, s *Store) {
		list := func(afterFirst func(context.CancelFunc)) (keys []string, last error) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			for key, err := range s.List(ctx, "d/") {
				keys = append(keys, key)
				last = err
				afterFirst(cancel)
			}
			return keys, last
		}
		keys, err := list(func(context.CancelFunc) {})
		if err != nil || !slices.Equal(keys, []string{"d/1", "d/2"}) {
			t.Errorf("%v, %v", keys, err)
		}
		if keys, err := list(func(cancel context.CancelFunc) { cancel() }); err == nil {
			t.Errorf("a canceled listing ends after %v", keys)
		}
		if keys, err := list(func(context.CancelFunc) { broken.Store(true) }); err == nil {
			t.Errorf("a broken listing ends after %v", keys)
		}
		if keys, err := list(func(context.CancelFunc) { cut.Store(true) }); err == nil {
			t.Errorf("a listing with invalid XML ends after %v", keys)
		}
	})
}

func TestUnorderedListingIsSorted(t *testing.T) {
	setKey(t)
	serve(t, "", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range []string{"b/1", "a/1", "b/2", "a/2", "b/3"} {
			fmt.Fprintf(w, "<Contents><Key>prod/%s</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}, func(t *testing.T, s *Store) {
		var keys []string
		for key, err := range s.List(t.Context(), "") {
			keys = append(keys, key)
			if err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(keys, []string{"b/1", "a/1", "a/2", "b/2", "b/3"}) {
			t.Error(keys)
		}
	})
}

func TestSizesComeFromTheListing(t *testing.T) {
	setKey(t)
	serve(t, "", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>prod/a/1</Key><Size>7</Size></Contents>",
			"</ListBucketResult>")
	}, func(t *testing.T, s *Store) {
		sizes, err := objstore.Sizes(t.Context(), s, "a/")
		if err != nil || len(sizes) != 1 || sizes["a/1"] != 7 {
			t.Error(sizes, err)
		}
	})
}

func TestServerThatHangs(t *testing.T) {
	setKey(t)
	serve(t, "", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		func(t *testing.T, s *Store) {
			began := time.Now()
			_, err := objstore.ReadAll(t.Context(), s, "a", 1)
			if took := time.Since(began); err == nil || errors.Is(err, objstore.ErrDamaged) ||
				took > (attempts+1)*stallTimeout {
				t.Errorf("after %v: %v", took, err)
			}
		})
}

func TestCredentialsFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", name)
	serve(t, "", func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
			refuse(w, r, 403, "InvalidAccessKeyId")
		}
	}, func(t *testing.T, s *Store) {
		const file = "\ufeff[default]\r\naws_access_key_id = %s\r\naws_secret_access_key = %s\r\n"
		for _, c := range [][2]string{
			{secret, "no credentials"}, {fmt.Sprintf(file, "old", secret), "refuses the key"},
			{fmt.Sprintf(file, "new", secret), "<nil>"},
		} {
			if err := os.WriteFile(name, []byte(c[0]), 0o600); err != nil {
				t.Fatal(err)
			}
			got := fmt.Sprint(objstore.PutBytes(t.Context(), s, "a", nil))
			if !strings.Contains(got, c[1]) || strings.Contains(got, secret) {
				t.Errorf("%q: %s", c[0], got)
			}
		}
	})
}

// The handler also plays the service that gives a container its credentials.
func TestInstanceIsAskedOnlyIfTheURLSaysSo(t *testing.T) {
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "missing"))
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/role")
	for query, want := range map[string]bool{"": false, "&credentials=instance": true} {
		var asked atomic.Bool
		serve(t, query, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/role" {
				asked.Store(true)
				fmt.Fprint(w, `{"AccessKeyID": "role", "SecretAccessKey": "s"}`)
			} else if !strings.Contains(r.Header.Get("Authorization"), "Credential=role/") {
				t.Errorf("%s lacks the role's key", r.URL)
			}
		}, func(t *testing.T, s *Store) {
			err := objstore.PutBytes(t.Context(), s, "a", nil)
			if asked.Load() != want || (err == nil) != want {
				t.Errorf("%q: asked is %t: %v", query, asked.Load(), err)
			}
		})
	}
}
