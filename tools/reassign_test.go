package tools

import (
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf16"
)

const planText = `{"version":1,"partitions":[` +
	`{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any","/ä"]}]}`

func TestPlansAsPeopleSaveThem(t *testing.T) {
	t.Chdir(t.TempDir())
	with := func(old, text string) string { return strings.Replace(planText, old, text, 1) }
	lines := "\ufeff" + strings.ReplaceAll(planText, ",", ",\r\n  ") + "\r\n"
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(lines)))
	for _, c := range [][2]string{
		{lines, planText},
		{string(wide), planText},
		{with(`"version":1,`, ""), planText},
		{with("ä", "\xe4"), planText},
		{"", "plan: the file is empty"},
		{planText[:30], "ends before"},
		{planText + "\n" + planText, "line 2, column 1"},
		{"Current partition replica assignment\n" + planText, "keep only one line"},
		{with("2]", "2,\r]"), "line 2, column 1: remove the comma"},
		{with(`"t"`, "“t”"), `column 37: JSON needs the quote ", not “`},
		{with("[", "[\u00a0"), "U+00A0"},
		{"// today\n" + planText, "no comments"},
		{with("0", `"0"`), "expected a whole number without quotes, found a JSON string"},
		{with("2", "4294967298"), "expected a whole number"},
		{with("2", "null"), `Entry 1 of "partitions" needs`},
		{with(`"partition":0,`, ""), `Entry 1 of "partitions" needs`},
		{`{"topics":[{"topic":"t"}]}`, "list cannot be empty"},
	} {
		if err := os.WriteFile("plan", []byte(c[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := readAssignment("plan")
		if got := fmt.Sprint(a, err); !strings.Contains(got, c[1]) ||
			(err == nil) != (c[1] == planText) {
			t.Errorf("%q: got %s, want %s", c[0], got, c[1])
		}
	}
}

// A plan that is accepted is printed as one that reads the same.
func FuzzPlan(f *testing.F) {
	f.Add(planText)
	read := func(text string) (assignment, error) {
		var file assignmentFile
		if err := decodeJSON(text, &file); err != nil {
			return assignment{}, err
		}
		return file.check()
	}
	f.Fuzz(func(t *testing.T, text string) {
		if a, err := read(text); err == nil {
			if b, err := read(a.String()); err != nil || a.String() != b.String() {
				t.Errorf("%s became %s, %v", a, b, err)
			}
		}
	})
}
