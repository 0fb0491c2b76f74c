package sasl

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

// jaasLines maps a line to the value of its option p.
var jaasLines = map[string]string{
	`m REQUIRED p = 'a"b' ;`:                    `a"b`,
	`m optional p="a\"\\\t\101\477\q";`:         "a\"\\\tA'7q",
	`m required p=a p=1234;`:                    "1234",
	`m required user_a@b.c=x"p"=a.b-c_$;`:       "a.b-c_$",
	`m required p="// /* ; # }"; // p=b`:        "// /* ; # }",
	"m required \\\n p=a \\ /* p=b */ # p=c\r;": "a",
	"m\u00a0required\u200b p=é;":                "é",
}

var badJAASLines = map[string]string{
	`m required p="s3cret"`:          "line 1, column 22: expected ;",
	"m required\r\n p=\"s3cret\n\";": "line 2, column 4: the quote is not closed",
	`m s3cret;`:                      "expected required",
	`m required p=a s3cret;`:         "expected =",
	`m required p=“s3cret”;`:         "straight quotes",
	"m required p=a#s3cret\n;":       "needs quotes",
	`m required p=a;s3cret;`:         "expected nothing",
	`m required; /* s3cret`:          "comment is not closed",
}

func TestJAASLines(t *testing.T) {
	for line, want := range jaasLines {
		if m, err := parseLine(line); err != nil || m.options["p"] != want {
			t.Errorf("%s: %q, %v, want %q", line, m.options["p"], err, want)
		}
	}
	for line, want := range badJAASLines {
		_, err := parseLine(line)
		expectError(t, line, err, want)
	}
}

func writeFile(t testing.TB, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	must(0, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func TestJAASFiles(t *testing.T) {
	text := string(must(os.ReadFile("testdata/jaas.conf")))
	for name, saved := range map[string]string{
		"UTF-8":   text,
		"Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"Latin-1": strings.ReplaceAll(text, "é", "\xe9"),
		"UTF-16": string(must(
			binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text))))),
	} {
		file := writeFile(t, saved)
		cfg := load(Plain, jaasFileKey+"="+file)
		outer := &wire{server: must(NewServer(cfg, "L", nil, quiet))}
		inner := &wire{server: must(NewServer(cfg, "INNER", nil, quiet))}
		bob := map[string]string{"sasl.mechanism": Plain, jaasFileKey: file}
		expectError(t, name, outer.login(Plain, `username=alice password='s3cret "é\\'`), "")
		expectError(t, name, Login(t.Context(), outer, must(PeerProperties(cfg, "L", Plain))), "")
		expectError(t, name, Login(t.Context(), outer, bob), "Invalid username")
		expectError(t, name, Login(t.Context(), inner, bob), "")
		expectError(t, name, inner.login(ScramSHA256, "username=a password=b"), "are [PLAIN]")
	}
	for text, want := range map[string]string{
		`S { m required; }; S { m required; };`: "second section",
		`S { m required p="${s3cret}"; };`:      "system property",
		`S { m required p=s3cret };`:            "expected ;",
		`S { m required;`:                       "expected }",
	} {
		_, err := loadModules("", writeFile(t, text), "S")
		expectError(t, text, err, want)
	}
}

func FuzzJAAS(f *testing.F) {
	f.Add(string(must(os.ReadFile("testdata/jaas.conf"))))
	for _, lines := range []map[string]string{jaasLines, badJAASLines} {
		for line := range lines {
			f.Add(line)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseFile(text); err != nil && strings.Contains(err.Error(), secret) {
			t.Fatal(err)
		}
		if m, err := parseLine(text); err == nil {
			sections, err := parseFile("S {\n" + text + "\n};")
			if err != nil || !reflect.DeepEqual(sections["S"], []module{m}) {
				t.Fatalf("%v as a line, but %v, %v in a file", m, sections, err)
			}
		}
	})
}
