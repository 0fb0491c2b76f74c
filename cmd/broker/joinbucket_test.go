package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/internal/enroll"
)

func TestJoinNeedsTheCredentialsOfTheBucket(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the check sends a %s", r.Method)
		}
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=right/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprint(w, "<ListBucketResult><CommonPrefixes><Prefix>prod/own/</Prefix>"+
			"</CommonPrefixes></ListBucketResult>")
	}))
	defer server.Close()
	cfg, _, err := config.Load(config.LoadOptions{
		Set: []string{bucketURLSetting + "=s3://logs/prod?region=eu-1&endpoint=" + server.URL},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "absent"))
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for _, c := range []struct{ key, dir, want string }{
		{"", "own", "set AWS_ACCESS_KEY_ID"},
		{"wrong", "", "refuses the key"},
		{"right", "other", "lacks the cluster's directory other"},
		{"right", "own", "<nil>"},
		{"right", "", "<nil>"},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", c.key)
		err := checkBucket(t.Context(), cfg, enroll.Bucket{Dir: c.dir})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestJoinAdoptsOnlyTheServicesBucketVariables(t *testing.T) {
	want := map[string]string{
		"AWS_ACCESS_KEY_ID": "service", "AWS_SECRET_ACCESS_KEY": "a/b=", "AWS_PROFILE": "own",
		"ONCELOG_LOG_FORMAT": "own",
	}
	for name := range want {
		t.Setenv(name, "own")
	}
	text := strings.Join([]string{
		"AWS_ACCESS_KEY_ID=own", "AWS_ACCESS_KEY_ID=service", "",
		" AWS_SECRET_ACCESS_KEY = \"a/b=\"\r", "#AWS_PROFILE=old", "ONCELOG_LOG_FORMAT=json",
	}, "\n")
	adoptBucketVariables(parseEnvironment("environment", []byte(text)).variables)
	for name, value := range want {
		if got := os.Getenv(name); got != value {
			t.Errorf("%s is %q, want %q", name, got, value)
		}
	}
}
