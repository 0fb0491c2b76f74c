package s3

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"oncelog/internal/objstore"
)

func TestAnswersOfAProxyAreNeitherSuccessNorDamage(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	page := func(w http.ResponseWriter,
		_ *http.Request) {
		io.WriteString(w, "Down for maintenance")
	}
	for name, answer := range map[string]http.HandlerFunc{
		"page": page, "404": http.NotFound,
		"chunked": func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			page(w, r)
		},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			answer(w, r)
		}))
		defer server.Close()
		s, err := Open(objstore.URL{
			Bucket: "logs", Region: "test", Plaintext: true,
			Endpoint: strings.TrimPrefix(server.URL, "http://"),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if objstore.PutBytes(t.Context(), s, "d/key", []byte("records")) == nil {
			t.Errorf("%s: the upload succeeds", name)
		}
		if err := objstore.ReadAt(t.Context(), s, "d/key", make([]byte, 3), 0); !errors.Is(err,
			errNotS3) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
