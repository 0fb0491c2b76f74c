package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The lines that each mutant replaces, and their context, still exist, so that "run --mutants" can
// apply it.
func TestMutantsApply(t *testing.T) {
	names, _ := filepath.Glob("mutants/*.patch")
	if len(names) == 0 {
		t.Fatal("there are no mutants")
	}
	for _, name := range names {
		patch, err := os.ReadFile(name)
		for _, file := range strings.Split(string(patch), "\n--- a/")[1:] {
			path, _, _ := strings.Cut(file, "\n")
			source, _ := os.ReadFile("../../" + path)
			for _, hunk := range strings.Split(file, "\n@@")[1:] {
				_, hunk, _ = strings.Cut(hunk, "\n")
				old := ""
				for line := range strings.Lines(hunk) {
					if line == "\n" {
						old += line
					} else if line[0] == ' ' || line[0] == '-' {
						old += line[1:]
					}
				}
				if !strings.Contains(string(source), old) {
					t.Errorf("%s: %s lacks\n%s", name, path, old)
				}
			}
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
