package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
)

var errNotS3 = errors.New("it does not answer as S3 does, so check the endpoint and any proxy")

// checkDownload rejects the responses that would make an intact object seem missing or corrupt. It
// supplies a length that only Content-Range has.
func checkDownload(req *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusNotFound { // minio-go takes any 404 for NoSuchKey
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		resp.Body = io.NopCloser(bytes.NewReader(body))
		if err == nil && !bytes.Contains(body, []byte("<Code>")) {
			err = fmt.Errorf("the server answers 404 without an error code: %w", errNotS3)
		}
		return err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil
	}
	var first, last int64
	_, err := fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-%d", &first, &last)
	partial := err == nil || resp.StatusCode == http.StatusPartialContent
	if err == nil && resp.ContentLength < 0 && last >= first {
		resp.ContentLength = last - first + 1
		resp.Header.Set("Content-Length", strconv.FormatInt(resp.ContentLength, 10))
	}
	if resp.ContentLength < 0 {
		return fmt.Errorf("the server sends an object without its length: %w", errNotS3)
	}
	n, _ := fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-%d", &first, &last)
	if !partial && (n > 0 && first > 0 || n > 1 && resp.ContentLength > last+1) {
		return fmt.Errorf("the server ignores the range of a request: %w", errNotS3)
	}
	return nil
}
