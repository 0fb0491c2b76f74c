package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The lines that each mutant replaces still exist, so that "run --mutants" can apply it.
func TestMutantsApply(t *testing.T) {
	names, _ := filepath.Glob("mutants/*.patch")
	if len(names) == 0 {
		t.Fatal("there are no mutants")
	}
	for _, name := range names {
		patch, err := os.ReadFile(name)
		var source []byte
		for line := range strings.Lines(string(patch)) {
			if file, ok := strings.CutPrefix(line, "--- a/"); ok {
				source, err = os.ReadFile("../../" + strings.TrimSpace(file))
			} else if line[0] == '-' && !strings.Contains(string(source), line[1:]) {
				t.Errorf("%s: the source lacks %q", name, line[1:])
			}
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
