package objstore

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A URL is the address of a bucket. It holds no secret.
type URL struct {
	Dir string // of a file: URL, which has no other field

	Bucket     string
	Prefix     string // "" or ends in a slash
	Endpoint   string // host and port; "" for the server that the environment names, or Amazon S3
	Plaintext  bool   // the endpoint has no TLS
	Region     string // "" to ask the server
	Addressing string // "path", "virtual", or "" to choose by the endpoint
	Instance   bool   // the credentials come from the instance's metadata service
	DualStack  bool   // Amazon is asked under the names that also have IPv6 addresses
	SSE        string // the server-side encryption that uploads ask for, or ""
	KMSKey     string // the id, alias or ARN of its key; "" for the default key
}

var (
	bucketName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{1,61}[A-Za-z0-9]$`)
	regionName = regexp.MustCompile(`^[\w.-]{1,64}$`)
	kmsKeyName = regexp.MustCompile(`^[\w:/.-]+$`)

	errSecret = errors.New("it must not hold credentials: put them in AWS_ACCESS_KEY_ID and " +
		"AWS_SECRET_ACCESS_KEY, or in the file that AWS_SHARED_CREDENTIALS_FILE names")
	errForm = errors.New("expected s3://BUCKET/PREFIX or file:/DIRECTORY")
)

// ParseURL parses an s3: or file: URL. An error repeats no part of it that could be a secret.
func ParseURL(text string) (URL, error) {
	u, err := url.Parse(strings.TrimSpace(text))
	switch {
	case strings.Contains(text, "@") && (err != nil || u.Scheme != "file"):
		return URL{}, errSecret
	case err != nil, u.Fragment != "", u.Opaque != "":
		return URL{}, errForm
	case u.Scheme == "file" && (u.Host != "" || u.RawQuery != "" || !path.IsAbs(u.Path)):
		return URL{}, errors.New("expected file: and an absolute path, as in file:/mnt/backup")
	case u.Scheme == "file":
		return URL{Dir: path.Clean(u.Path)}, nil
	case u.Scheme != "s3":
		return URL{}, errForm
	case !bucketName.MatchString(u.Host):
		return URL{}, errors.New("s3:// must be followed by the name of a bucket; a server other " +
			"than Amazon's goes in a parameter, as in s3://logs?endpoint=https://s3.example.com")
	}
	result := URL{Bucket: u.Host, Prefix: strings.TrimPrefix(path.Clean("/"+u.Path)+"/", "/")}
	result.Prefix = strings.TrimPrefix(result.Prefix, "/")
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return URL{}, errors.New("its parameters must have the form ?name=value&name=value")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if err := result.set(name, query.Get(name)); err != nil {
			return URL{}, err
		}
	}
	if result.KMSKey != "" && !strings.HasPrefix(result.SSE, "aws:kms") {
		return URL{}, errors.New("sse-kms-key-id needs sse=aws:kms")
	}
	return result, nil
}

// SetEndpoint directs u to the server at an http: or https: URL. An error repeats no part of that
// URL, and reads as the rest of a sentence about it.
func (u *URL) SetEndpoint(text string) error {
	e, err := url.Parse(text)
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Hostname() == "" ||
		e.User != nil || strings.Trim(e.Path, "/")+e.RawQuery != "" {
		return errors.New("must be https://HOST or http://HOST, with an optional port")
	}
	u.Endpoint = e.Host
	u.Plaintext = e.Scheme == "http"
	return nil
}

func (u *URL) set(name, value string) error {
	switch name {
	case "endpoint":
		if err := u.SetEndpoint(value); err != nil {
			return fmt.Errorf("endpoint %w", err)
		}
	case "region":
		u.Region = value
		if !regionName.MatchString(value) {
			return errors.New("region must be a name such as eu-west-1")
		}
	case "addressing":
		u.Addressing = value
		if value != "path" && value != "virtual" {
			return errors.New("addressing must be path or virtual")
		}
	case "credentials":
		u.Instance = value == "instance"
		if !u.Instance {
			return errSecret
		}
	case "dualstack":
		u.DualStack = value == "true"
		if value != "true" && value != "false" {
			return errors.New("dualstack must be true or false")
		}
	case "sse":
		u.SSE = value
		if !slices.Contains([]string{"AES256", "aws:kms", "aws:kms:dsse"}, value) {
			return errors.New("sse must be AES256, aws:kms or aws:kms:dsse")
		}
	case "sse-kms-key-id":
		u.KMSKey = value
		if !kmsKeyName.MatchString(value) {
			return errors.New("sse-kms-key-id must be the id, the alias or the ARN of a key")
		}
	default:
		return fmt.Errorf("it has the unknown parameter %.12q: allowed are endpoint, region, "+
			"addressing, credentials, dualstack, sse and sse-kms-key-id", name)
	}
	return nil
}

// Same reports whether two URLs name the same objects. A URL without an endpoint differs from every
// URL that has one, because each process may find another server in its environment.
func (u URL) Same(other URL) bool {
	return u.Dir == other.Dir && u.Bucket == other.Bucket && u.Prefix == other.Prefix &&
		u.Endpoint == other.Endpoint
}
