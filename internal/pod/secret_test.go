package pod

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"oncelog/security/tlsconfig"
)

func TestSecretNeedsEveryAuthorityOfARotation(t *testing.T) {
	var authorities [2][]byte
	for i := range authorities {
		ca, err := tlsconfig.NewAuthority("ca", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		authorities[i] = ca.CertPEM()
	}
	both := slices.Concat(authorities[:]...)
	if err := CheckAuthority(bytes.ReplaceAll(both, []byte("\n"), []byte("\r\n")),
		authorities[1]); err != nil {
		t.Error(err)
	}
	if CheckAuthority(authorities[0], both) == nil || CheckAuthority(nil, both) == nil {
		t.Error("a missing authority passes")
	}
}

func TestReplacedJoinSecretDoesNotReturn(t *testing.T) {
	var used string
	for _, step := range []struct {
		value string
		want  bool
	}{{"first", false}, {"first", false}, {"second", false}, {"first", true}, {"second", false}} {
		var got bool
		used, got = withJoinSecret(used, step.value)
		if got != step.want {
			t.Errorf("after %s, %s counts as replaced: %t", used, step.value, got)
		}
	}
}
