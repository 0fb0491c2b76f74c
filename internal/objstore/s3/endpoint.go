package s3

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"strings"

	"oncelog/internal/objstore"
)

const (
	amazon         = "s3.amazonaws.com"
	ignoreVariable = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
)

// endpointVariables are those of Amazon's tools, in their order of precedence.
var endpointVariables = []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"}

// findEndpoint gives a URL without an endpoint that of the environment. It returns the name of the
// variable that it has used, or "".
func findEndpoint(u *objstore.URL) (variable string, err error) {
	if u.Endpoint != "" || strings.EqualFold(strings.TrimSpace(os.Getenv(ignoreVariable)), "true") {
		return "", nil
	}
	for _, name := range endpointVariables {
		text := strings.TrimSpace(os.Getenv(name))
		if text == "" {
			continue
		}
		if err := u.SetEndpoint(text); err != nil {
			return name, malformed(name, err)
		}
		return name, nil
	}
	return "", nil
}

func malformed(variable string, err error) error {
	return fmt.Errorf("%s %w: correct it, or set %s=true if the bucket is at Amazon",
		variable, err, ignoreVariable)
}

// WithEndpoint returns a URL with the server and the region that this process finds in its
// environment, so that it means the same on another machine.
func WithEndpoint(text string) string {
	u, err := objstore.ParseURL(text)
	if err != nil || u.Dir != "" {
		return text
	}
	variable, err := findEndpoint(&u)
	if err != nil || variable == "" {
		return text
	}
	parsed, _ := url.Parse(strings.TrimSpace(text)) // ParseURL has done that.
	added := "endpoint=" + strings.TrimSuffix(strings.TrimSpace(os.Getenv(variable)), "/")
	if region := regionVariable(); u.Region == "" && region != "" {
		added += "&region=" + url.QueryEscape(region)
	}
	parsed.RawQuery = strings.TrimPrefix(parsed.RawQuery+"&"+added, "&")
	return parsed.String()
}

func regionVariable() string {
	return strings.TrimSpace(cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")))
}
