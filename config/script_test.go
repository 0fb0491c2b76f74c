package config

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/cockroachdb/datadriven"
)

// TestLoadScripts runs testdata/load. "write" takes the name and the lines of a file. "load" takes
// a configuration file, in which "$ " begins a variable and "> " a setting of the command line.
func TestLoadScripts(t *testing.T) {
	scripts, err := filepath.Abs("testdata/load")
	if err != nil {
		t.Fatal(err)
	}
	datadriven.Walk(t, scripts, func(t *testing.T, path string) {
		t.Chdir(t.TempDir())
		write := func(name, text string) {
			if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "write" {
				name, text, _ := strings.Cut(d.Input, "\n")
				write(name, text+"\n")
				return ""
			}
			var o LoadOptions
			text := ""
			for line := range strings.SplitSeq(d.Input, "\n") {
				if v, ok := strings.CutPrefix(line, "$ "); ok {
					o.Env = append(o.Env, v)
				} else if v, ok := strings.CutPrefix(line, "> "); ok {
					o.Set = append(o.Set, v)
				} else {
					o.File = "f"
					text = text + line + "\n"
				}
			}
			write("f", text)
			return describeLoad(o)
		})
	})
}

func describeLoad(o LoadOptions) string {
	b, report, err := Load(o)
	if err != nil {
		return "error: " + err.Error()
	}
	b, capped := b.Standalone()
	if err := b.Supported(); err != nil {
		return "error: " + err.Error()
	}
	var out strings.Builder
	for _, e := range b.Explain() {
		if e.Origin != "default without a file" {
			fmt.Fprintf(&out, "%s=%s (%s)\n", e.Key, e.Value, e.Origin)
		}
	}
	if l, ok := b.AlternateListener(); ok {
		fmt.Fprintln(&out, "alternate:", l)
	}
	for _, t := range b.InitialTopics() {
		fmt.Fprintln(&out, "topic:", t)
	}
	for _, u := range b.InitialUsers() {
		fmt.Fprintln(&out, "user:", u.Name)
	}
	for _, key := range report.Unknown {
		fmt.Fprintf(&out, "unknown: %s (%s)\n", key, report.Hints[key])
	}
	for _, w := range report.Warnings {
		fmt.Fprintln(&out, "warning:", w)
	}
	if len(report.WithoutEffect) > 0 {
		fmt.Fprintln(&out, "without effect:", report.WithoutEffect)
	}
	if len(capped) > 0 {
		fmt.Fprintln(&out, "capped:", capped)
	}
	return out.String()
}

func TestFileEncodingsAreEquivalent(t *testing.T) {
	const clean = "num.partitions=7\nbroker.rack=süd\n"
	encode := func(order binary.AppendByteOrder, s string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	want := load(t, LoadOptions{File: writeFile(t, clean)}).static
	for name, text := range map[string]string{
		"BOM":                  "\ufeff" + clean,
		"BOM before a comment": "\ufeff# title\n" + clean,
		"BOM on every line":    strings.ReplaceAll(clean, "\n", "\n\ufeff"),
		"CRLF":                 strings.ReplaceAll(clean, "\n", "\r\n"),
		"CR":                   strings.ReplaceAll(clean, "\n", "\r"),
		"no-break spaces":      strings.ReplaceAll(clean, "=", "\u00a0=\u00a0"),
		"Windows-1252":         "num.partitions=7\nbroker.rack=\x93s\xfcd\x94",
		"UTF-16LE":             encode(binary.LittleEndian, "\ufeff"+clean),
		"UTF-16BE":             encode(binary.BigEndian, "\ufeff"+clean),
		"UTF-16LE without BOM": encode(binary.LittleEndian, clean),
	} {
		b, report, err := Load(LoadOptions{File: writeFile(t, text)})
		if err != nil || !maps.Equal(b.static, want) ||
			len(report.Warnings)+len(report.Unknown) > 0 {
			t.Errorf("%s: %+v, %v", name, report, err)
		}
	}
	for text, want := range map[string]string{
		"PK\x03\x04\x00": "not plain text", strings.Repeat("#", maxFileBytes+1): "too large",
	} {
		_, _, err := Load(LoadOptions{File: writeFile(t, text)})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestSecretsAreTakenLiterally(t *testing.T) {
	const secret = `"a" #b`
	b := load(t, LoadOptions{File: writeFile(t, "ssl.key.password="+secret)})
	got := b.String("ssl.key.password")
	if got != secret {
		t.Errorf("%q", got)
	}
}

func TestRebalanceDelayIsZeroOnlyWithoutAFile(t *testing.T) {
	empty := writeFile(t, "")
	for _, c := range []struct {
		options LoadOptions
		want    int64
	}{
		{LoadOptions{}, 0}, {LoadOptions{File: empty}, 3000},
		{LoadOptions{Env: []string{"ONCELOG_DEFAULTS=" + empty}}, 3000},
	} {
		if got := load(t, c.options).Int("group.initial.rebalance.delay.ms"); got != c.want {
			t.Errorf("%+v: %d, want %d", c.options, got, c.want)
		}
	}
}
