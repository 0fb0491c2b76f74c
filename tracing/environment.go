package tracing

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"oncelog/config"
)

const (
	envPrefix      = "OTEL_EXPORTER_OTLP_"
	tracesPath     = "v1/traces"
	defaultTimeout = 10 * time.Second
)

// A collector holds the address and the options of an OTLP endpoint. It is immutable.
type collector struct {
	url      string
	headers  http.Header
	client   *http.Client
	resource message // describes this node
}

// environment reads OpenTelemetry's variables. Errors never quote a value, which may be a secret.
type environment func(string) string

// option returns the exporter's variable for traces, or else the one for all signals.
func (env environment) option(name string) string {
	return cmp.Or(env(envPrefix+"TRACES_"+name), env(envPrefix+name))
}

// newCollector returns nil if the variables turn tracing off, or leave no safe way to send. As the
// specification requires, it warns about an invalid variable and ignores it.
func newCollector(cfg *config.Broker, env environment, log *slog.Logger) *collector {
	if env.is("OTEL_SDK_DISABLED", "true") || env.is("OTEL_TRACES_EXPORTER", "none") {
		log.Info("tracing is turned off by OTEL_SDK_DISABLED or OTEL_TRACES_EXPORTER")
		return nil
	}
	address, err := env.endpoint(cfg.String("tracing.endpoint"))
	secure, tlsErr := env.tls()
	err = cmp.Or(err, tlsErr)
	if err != nil {
		log.Warn("tracing is off", "error", err)
		return nil
	}
	timeout, timeoutErr := env.timeout()
	headers, headersErr := pairs(envPrefix+"HEADERS", env.option("HEADERS"))
	maps.DeleteFunc(headers, func(name, value string) bool {
		valid := headerName.MatchString(name) && !strings.ContainsFunc(value, unicode.IsControl)
		if !valid { // every post would fail
			headersErr = errors.New(envPrefix + "HEADERS has an invalid name or value")
		}
		return !valid
	})
	resource, resourceErr := env.resource(cfg)
	for _, err := range []error{timeoutErr, headersErr, resourceErr} {
		if err != nil {
			log.Warn("a variable for tracing is ignored, or a part of it", "error", err)
		}
	}
	c := &collector{url: address, headers: http.Header{}, resource: resource, client: &http.Client{
		Timeout:   timeout,
		Transport: &http.Transport{TLSClientConfig: secure, Proxy: http.ProxyFromEnvironment},
		// A redirect would take the headers to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		},
	}}
	for name, value := range headers {
		c.headers.Set(name, value)
	}
	c.headers.Set("Content-Type", "application/x-protobuf")
	return c
}

var headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")

func (env environment) is(name, value string) bool {
	return strings.EqualFold(strings.Trim(env(name), ` "'`), value)
}

func (env environment) timeout() (time.Duration, error) {
	text := cmp.Or(strings.TrimSpace(env.option("TIMEOUT")), "0")
	millis, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return defaultTimeout, errors.New(envPrefix + "TIMEOUT must be a number of milliseconds")
	}
	// 0 means no limit, but a collector that hangs would then block tracing forever.
	return cmp.Or(time.Duration(millis)*time.Millisecond, defaultTimeout), nil
}

// endpoint returns the URL to post to. As in the SDKs, only the variable for traces is taken as is.
func (env environment) endpoint(setting string) (string, error) {
	exact := false
	if setting == "env" {
		setting = env.option("ENDPOINT")
		exact = env(envPrefix+"TRACES_ENDPOINT") != ""
		if strings.EqualFold(env.option("PROTOCOL"), "grpc") {
			return "", errors.New(envPrefix + "PROTOCOL is grpc, but traces are sent over HTTP: " +
				"set tracing.endpoint to the collector's HTTP port, usually 4318")
		}
	}
	u, err := url.Parse(strings.Trim(setting, ` "'`))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", errors.New("tracing.endpoint=env needs a URL such as http://collector:4318 in " +
			envPrefix + "ENDPOINT")
	}
	if !exact && !strings.HasSuffix(u.Path, "/"+tracesPath) {
		u = u.JoinPath(tracesPath)
	}
	return u.String(), nil
}

func (env environment) tls() (*tls.Config, error) {
	c := new(tls.Config)
	if name := env.option("CERTIFICATE"); name != "" {
		pem, err := os.ReadFile(name)
		c.RootCAs = x509.NewCertPool()
		if err == nil && !c.RootCAs.AppendCertsFromPEM(pem) {
			err = fmt.Errorf("%s holds no PEM certificate", name)
		}
		if err != nil {
			return nil, fmt.Errorf("%sCERTIFICATE: %w", envPrefix, err)
		}
	}
	if name := env.option("CLIENT_CERTIFICATE"); name != "" {
		pair, err := tls.LoadX509KeyPair(name, cmp.Or(env.option("CLIENT_KEY"), name))
		if err != nil {
			return nil, fmt.Errorf("%sCLIENT_CERTIFICATE and CLIENT_KEY: %w", envPrefix, err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

func (env environment) resource(cfg *config.Broker) (resource message, err error) {
	given, err := pairs("OTEL_RESOURCE_ATTRIBUTES", env("OTEL_RESOURCE_ATTRIBUTES"))
	host, _ := os.Hostname()
	all := map[string]string{
		"host.name": host, "service.instance.id": strconv.FormatInt(cfg.Int("node.id"), 10),
	}
	maps.Copy(all, given)
	all["service.name"] = cmp.Or(env("OTEL_SERVICE_NAME"), all["service.name"], "oncelog")
	for _, key := range slices.Sorted(maps.Keys(all)) {
		resource = resource.textAttribute(resourceAttributes, key, all[key])
	}
	return resource, err
}

// pairs parses a list such as "a=1,b=x%20y". It returns the valid pairs even with an error.
func pairs(variable, list string) (parsed map[string]string, invalid error) {
	parsed = map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		key, value, found := strings.Cut(pair, "=")
		value, err := url.PathUnescape(strings.TrimSpace(value))
		key = strings.TrimSpace(key)
		if found && key != "" && err == nil {
			parsed[key] = value
		} else if strings.TrimSpace(pair) != "" {
			invalid = fmt.Errorf("%s must be a list of name=value, with %% as %%25", variable)
		}
	}
	return parsed, invalid
}
