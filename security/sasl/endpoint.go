package sasl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"oncelog/config"
	"oncelog/security/tlsconfig"
)

const (
	fetchTimeout    = 10 * time.Second
	maxResponseSize = 1 << 20
	maxRedirects    = 3
)

// endpoint is a URL of an identity provider, or a file in its place. Its errors omit the URL, which
// may contain a secret.
type endpoint struct {
	file   string
	url    string
	client *http.Client
}

// newEndpoint takes the TLS settings from the ssl.* options of the login module, as Kafka does.
func newEndpoint(address string, options map[string]string) (*endpoint, error) {
	u, err := url.Parse(address)
	switch {
	case err == nil && u.Scheme == "file" && u.Opaque+u.Path != "":
		if u.Host != "" && u.Host != "localhost" {
			return nil, errors.New("a file URL has the form file:///PATH")
		}
		return &endpoint{file: cmp.Or(u.Opaque, u.Path)}, nil
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return nil, errors.New("expected an https://, http:// or file: URL")
	}
	transport := &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		DisableKeepAlives:      true,
		TLSHandshakeTimeout:    fetchTimeout,
		MaxResponseHeaderBytes: 64 << 10,
	}
	if len(withPrefix(options, "ssl.")) > 0 {
		transport.TLSClientConfig, err = tlsconfig.Client(options)
		if err != nil {
			return nil, err
		}
	}
	client := &http.Client{Transport: transport, Timeout: fetchTimeout, CheckRedirect: sameOrigin}
	return &endpoint{url: address, client: client}, nil
}

func sameOrigin(req *http.Request, via []*http.Request) error {
	origin := via[0].URL
	if len(via) > maxRedirects || req.URL.Scheme != origin.Scheme || req.URL.Host != origin.Host {
		return errors.New("redirected to another server, or too often: configure the final URL")
	}
	return nil
}

func (e *endpoint) get(ctx context.Context) ([]byte, error) {
	if e.file != "" {
		text, err := config.ReadText(e.file)
		return []byte(text), err
	}
	return e.request(ctx, http.MethodGet, http.Header{}, nil)
}

func (e *endpoint) request(
	ctx context.Context, method string, header http.Header, body io.Reader,
) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, e.url, body)
	if err != nil {
		return nil, withoutURL(err)
	}
	req.Header = header
	req.Header.Set("Accept", "application/json, application/jwk-set+json")
	resp, err := e.client.Do(req)
	if err != nil {
		return nil, withoutURL(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers with HTTP status %d", req.URL.Host, resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize+1))
	if len(text) > maxResponseSize {
		return nil, fmt.Errorf("%s answers with more than %d bytes", req.URL.Host, maxResponseSize)
	}
	return text, err
}

func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
