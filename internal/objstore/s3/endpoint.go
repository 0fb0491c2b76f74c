package s3

import (
	"fmt"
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
