package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEnvironmentFileIsReadAsBySystemd(t *testing.T) {
	for _, c := range []struct {
		text, variables, flaw string
		loses                 bool
	}{
		{text: " A = b c \r\n;B=1\n# \xfc\nC=-1 # x", variables: "A=b c|C=-1 # x"},
		{text: `A="a\"\n\$" 'b\'c"d"`, variables: `A=a"\n$b\c"d"`},
		{text: "A=a\\\nb\\\\\\ \nB='x\nuser=y'\n", variables: "A=ab\\ |B=x\nuser=y"},
		{"\ufeffKAFKA_A=1\r\nB=2", "B=2", "line 1: .. byte order mark", true},
		{"\ufeff# note\nKAFKA_A=1", "KAFKA_A=1", "line 1: .. byte order mark", false},
		{"KAFKA_A=1\nB=Z\xfcrich", "", "line 2: this is not UTF-8", true},
		{"\xff\xfeK\x00A\x00F\x00K\x00A\x00_\x00A\x00=\x001\x00", "", "line 1: .. NUL", true},
		{"A=\"a\nKAFKA_A=1", "A=a\nKAFKA_A=1", "line 1: a quote is not closed", true},
		{"KAFKA_A=1\nA='a", "KAFKA_A=1|A=a", "line 2: a quote is not closed", false},
		{"A='a\nKAFKA_A='1'", "A=a\nKAFKA_A=1'", "line 2: .. an earlier line", true},
		{"A=a\\\nKAFKA_A=1", "A=aKAFKA_A=1", "line 2: .. an earlier line", true},
		{"\nexport KAFKA_A=1", "", "line 2: .. remove that word", true},
		{"export KAFKA_HEAP_OPTS=-Xmx1G", "", "line 1: .. remove that word", false},
		{"log.dirs=/srv", "", "line 1: .. NAME=value", false},
		{"# old \\\nKAFKA_A=1", "KAFKA_A=1", "line 1: .. backslash", false},
	} {
		f := parseEnvironment("file", []byte(c.text))
		if strings.Join(f.variables, "|") != c.variables || !errorSays(f.flaw, c.flaw) ||
			(f.loss != nil) != c.loses {
			t.Errorf("%q: got %q, flaw %v, loss %v", c.text, f.variables, f.flaw, f.loss)
		}
	}
}

// errorSays reports whether err has each part of want, or is nil if that is empty.
func errorSays(err error, want string) bool {
	return (err == nil) == (want == "") && !slices.ContainsFunc(strings.Split(want, " .. "),
		func(part string) bool { return !strings.Contains(fmt.Sprint(err), part) })
}

func TestRestartGetsTheVariablesOfTheUnit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "variables")
	dropIn := filepath.Join(t.TempDir(), "override.conf")
	for name, text := range map[string]string{
		file: "KAFKA_A=file\n", dropIn: "[Service]\nEnvironmentFile=" + file + "\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const command = "ExecStart={ argv[]=oncelog ; ignore_errors=no ; pid=%d }\n"
	was := newUnit(fmt.Sprintf(command, 1)+"Environment=KAFKA_OLD=1\n", nil)
	for _, c := range []struct{ shown, want, refusal string }{
		{shown: "Environment=KAFKA_OLD=1", want: "HOME=/|KAFKA_OLD=1"},
		{shown: `Environment="KAFKA_A=a \$b"`, want: "HOME=/|KAFKA_A=a $b"},
		{shown: "Environment=KAFKA_OLD=1\nUnsetEnvironment=KAFKA_OLD", want: "HOME=/"},
		{
			shown: "EnvironmentFiles=" + file + " (ignore_errors=no)\nEnvironment=KAFKA_A=unit",
			want:  "HOME=/|KAFKA_A=unit|KAFKA_A=file",
		},
		{shown: "User=other", refusal: "systemctl restart"},
	} {
		now := newUnit(fmt.Sprintf(command, 2)+c.shown, nil)
		got, err := was.nextEnvironment([]string{"HOME=/", "KAFKA_OLD=1"}, now)
		if strings.Join(got, "|") != c.want || !errorSays(err, c.refusal) {
			t.Errorf("%q: got %q, %v", c.shown, got, err)
		}
	}

	edited := newUnit("", []string{dropIn})
	if !slices.Contains(edited.variables, "KAFKA_A=file") {
		t.Errorf("without systemd's answer, the drop-in gives %q", edited.variables)
	}
	for _, before := range []unit{was, newUnit("", nil)} {
		if _, err := before.nextEnvironment(nil, edited); !errorSays(err, "systemctl restart") {
			t.Errorf("a change that cannot be checked: %v", err)
		}
	}
	missing := newUnit("EnvironmentFiles="+file+".gone (ignore_errors=no)", nil)
	if !errorSays(missing.flaw, "needs its EnvironmentFile") {
		t.Errorf("a missing file: %v", missing.flaw)
	}
}
