package main

import (
	"strings"
	"testing"
)

// A test binary has no revision in its build information, so commit supplies it.
func TestOnlyADevelopmentVersionEndsWithItsRevision(t *testing.T) {
	defer func(v, c string) {
		version = v
		commit = c
	}(version, commit)
	for _, c := range []struct{ version, commit, want string }{
		{"v1.2.0-dev", "", "oncelog v1.2.0-dev go"},
		{"v1.2.0-dev", "0123456789abcdef", "oncelog v1.2.0-dev+0123456 (0123456789ab) go"},
		{"v1.2.0", "0123456789abcdef", "oncelog v1.2.0 (0123456789ab) go"},
	} {
		version = c.version
		commit = c.commit
		if got := versionLine(); !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want the prefix %q", got, c.want)
		}
	}
}
