package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"

	"oncelog/internal/objstore"
)

// explain returns an error that says what to do.
func (s *Store) explain(err error, key string) error {
	if err == nil {
		return nil
	}
	return s.suspectServer(s.describe(err, key))
}

// explainUpload is like explain, and adds the reasons for which only an upload is denied.
func (s *Store) explainUpload(err error, key string) error {
	if minio.ToErrorResponse(err).Code != minio.AccessDenied {
		return s.explain(err, key)
	}
	hint := "if the bucket's policy demands encryption, add sse=AES256 or sse=aws:kms to its URL"
	if s.url.SSE != "" {
		hint = "the bucket's policy must allow sse=" + s.url.SSE
	}
	return s.suspectServer(fmt.Errorf("%w; %s", s.describe(err, key), hint))
}

// describe omits the server's message for a refused login, which may quote the key or the token.
func (s *Store) describe(err error, key string) error {
	switch e := minio.ToErrorResponse(err); {
	case e.Code == minio.NoSuchKey:
		return objstore.Missing(key)
	case e.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return objstore.Corrupt(key, "it is too short")
	case e.Code == "InvalidObjectState":
		return fmt.Errorf(`%w: s3://%s/%s%s is archived: bring it back, as with "aws s3api `+
			`restore-object", and exempt the bucket from the rule that archives objects`,
			objstore.ErrLasting, s.url.Bucket, s.url.Prefix, key)
	case e.Code == minio.NoSuchBucket:
		return fmt.Errorf("the bucket %s does not exist at %v: create it%s",
			s.url.Bucket, s.refuser.Load(), s.endpointHint())
	case e.Code == "RequestTimeTooSkewed":
		return errors.New("the bucket refuses this machine's clock: set it right")
	case e.StatusCode == http.StatusMovedPermanently, e.StatusCode == http.StatusTemporaryRedirect,
		e.Code == minio.AuthorizationHeaderMalformed:
		return fmt.Errorf("the bucket is in another region (%.64s): correct region in its URL%s",
			cmp.Or(e.Region, e.Code), s.endpointHint())
	case e.StatusCode == http.StatusForbidden, e.StatusCode == http.StatusUnauthorized,
		strings.Contains(e.Code, "Token"):
		s.login.Expire() // its file may have a new key
		rights := "list, get, put and delete objects"
		if strings.HasPrefix(s.url.SSE, "aws:kms") {
			rights += ", and to use the KMS key"
		}
		return fmt.Errorf("the bucket refuses the key (%.64s) at %v: it needs the rights to %s%s",
			e.Code, s.refuser.Load(), rights, s.endpointHint())
	case e.StatusCode != 0:
		return fmt.Errorf("the bucket answers %d %.64s: %.200s", e.StatusCode, e.Code, e.Message)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok { // its text has the whole request
		return fmt.Errorf("the request to %s has failed: %w", cmp.Or(s.url.Endpoint, amazon),
			failed.Err)
	}
	return err
}

// endpointHint returns the end of a message for a user who may not have meant Amazon.
func (s *Store) endpointHint() string {
	if s.url.Endpoint != "" {
		return ""
	}
	return "; if the bucket is not at Amazon, add endpoint=https://HOST to its URL"
}

// suspectServer adds to err which variable has chosen the server. The variable may be meant for
// another program, and v0.5.0 ignored it.
func (s *Store) suspectServer(err error) error {
	if s.variable == "" {
		return err
	}
	return fmt.Errorf("%w (%s names the server %s; if the bucket is at Amazon, set %s=true)",
		err, s.variable, s.url.Endpoint, ignoreVariable)
}
