package objstore

import (
	"errors"
	"strings"
)

// A Login is an access key of S3.
type Login struct {
	ID     string `json:"id"`
	Secret string `json:"secret"`
	Token  string `json:"token,omitempty"`
}

// ParseLogin reads a file of Amazon's tools that has one profile, or the variables of a shell or of
// systemd. An error quotes no part of the text.
func ParseLogin(text string) (l Login, err error) {
	fields := map[string]*string{
		"aws_access_key_id": &l.ID, "aws_secret_access_key": &l.Secret,
		"aws_session_token": &l.Token,
	}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		field := fields[strings.ToLower(strings.TrimSpace(name))]
		if field == nil {
			continue
		}
		if *field != "" {
			return Login{}, errors.New("it has several logins: copy one to a file of its own")
		}
		*field = strings.Trim(strings.TrimSpace(value), `"'`)
	}
	if l.ID == "" || l.Secret == "" {
		return Login{}, errors.New("expected the lines AWS_ACCESS_KEY_ID=... and " +
			"AWS_SECRET_ACCESS_KEY=... in it")
	}
	return l, nil
}
