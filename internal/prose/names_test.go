package prose

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// names returns random names from the pieces that shells and terminals treat specially.
func names(n int) (all []string) {
	pieces := strings.Split("a Z 0 é 😀 ' \" \\ ` $ $(x) ( ) { } , [ ] * ? ~ = ! # ; & | < > % "+
		"^ - -- + @ : / . self \\' \\\\ "+
		"\n \t \r \x1b[2J \x00 \x7f \u009b \u202e \u00a0 \xff \ufffd", " ")
	pieces = append(pieces, " ")
	r := rand.New(rand.NewPCG(1, 2))
	for range n {
		name := ""
		for range r.IntN(5) {
			name += pieces[r.IntN(len(pieces))]
		}
		all = append(all, name)
	}
	return all
}

func TestShellsReadACommandAsItsWords(t *testing.T) {
	var script strings.Builder
	var want []string
	for _, name := range names(3000) {
		command := Command("printf", `<%s>\n`, name)
		if (command == "") != (Visible(name) != name) {
			t.Fatalf("%q has the command %q", name, command)
		} else if command != "" {
			script.WriteString(command + "\n")
			want = append(want, "<"+name+">")
		}
	}
	for _, shell := range []string{"sh", "bash", "zsh", "fish"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil && os.Getenv("ONCELOG_EXHAUSTIVE") == "" {
				t.Skip(err)
			}
			cmd := exec.Command(shell, "script")
			cmd.Dir = t.TempDir()
			cmd.Env = []string{"HOME=" + cmd.Dir, "LANG=C.UTF-8", "PATH=" + os.Getenv("PATH")}
			os.WriteFile(filepath.Join(cmd.Dir, "script"), []byte(script.String()), 0o600)
			out, err := cmd.Output()
			got := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
			for i := range min(len(got), len(want)) {
				if got[i] != want[i] {
					t.Fatalf("%s is read as %s", want[i], got[i])
				}
			}
			if err != nil || len(got) != len(want) {
				t.Fatalf("%d of %d lines: %v", len(got), len(want), err)
			}
		})
	}
}

func TestShownNamesAreInert(t *testing.T) {
	labels := map[string]string{}
	all := names(3000)
	for _, name := range slices.Concat(all, []string{Label("\x1b"), Label(Label("\x1b")), "\x1b"}) {
		for _, shown := range []string{
			Visible(name), Label(name), Text(name, ""),
			Sprintf("%-*s %v", 3, name, errors.New(name)),
		} {
			if !utf8.ValidString(shown) || strings.ContainsFunc(shown, unicode.IsControl) ||
				strings.Contains(shown, "\u202e") {
				t.Fatalf("%q is shown as %q", name, shown)
			}
		}
		if other, ok := labels[Label(name)]; ok && other != name {
			t.Fatalf("%q and %q have one label", name, other)
		}
		labels[Label(name)] = name
	}
	if got := Sprintf("%3s|%q|%02d\n", "é", "a\n", int64(7)); got != `  é|"a\n"|07`+"\n" {
		t.Error(got)
	}
}

func TestTerminalKeepsACharacterThatIsSplit(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	terminal := &Terminal{File: w}
	for _, b := range []byte("😀é\u009b\xf0a\t\x1b\r\n") {
		terminal.Write([]byte{b})
	}
	w.Close()
	if got, _ := io.ReadAll(r); string(got) != `😀é\u009b\xf0a`+"\t"+`\x1b\r`+"\n" {
		t.Errorf("%q", got)
	}
}
