package config

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestHomeDirectoryInPaths(t *testing.T) {
	t.Chdir(t.TempDir())
	os.MkdirAll("~/old", 0o700)
	load := func(dirs string) (*Broker, error) {
		b, _, err := Load(LoadOptions{Env: []string{"HOME=/h"}, Set: []string{"log.dirs=" + dirs}})
		return b, err
	}
	b, err := load(`~/a, $HOME/b,${HOME}/c,~/old,d/~`)
	if err != nil || !slices.Equal(b.LogDirs(), []string{"/h/a", "/h/b", "/h/c", "~/old", "d/~"}) {
		t.Fatal(b.LogDirs(), err)
	}
	for _, dirs := range []string{"$DATA/a", "~no-such-user/a"} {
		if _, err := load(dirs); err == nil || !strings.Contains(err.Error(), dirs) {
			t.Errorf("%s: %v", dirs, err)
		}
	}
	t.Setenv("HOME", t.TempDir())
	os.WriteFile(os.Getenv("HOME")+"/file", []byte("text"), 0o600)
	if text, err := ReadText("~/file"); text != "text" {
		t.Error(err)
	}
}

func TestClientFileWithQuotes(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"Security.Protocol = \"SSL\" # TLS\ngroup.id=\"g\"\nssl.key.password='a #b'": {
			"security.protocol": "SSL", "group.id": "g", "ssl.key.password": "a #b",
		},
		`sasl.jaas.config="M required a="b";"`: {"sasl.jaas.config": `M required a="b";`},
		"acks=1\nssl.key.password=\"a\" #b":    {"acks": "1", "ssl.key.password": `"a" #b`},
	} {
		if got, err := ReadClientFile(writeFile(t, text)); !maps.Equal(got, want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
