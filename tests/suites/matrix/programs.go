package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// wholeSuite is the part of a program that all steps of its suite test.
const wholeSuite = "*"

// program is one line of a suite's programs.txt.
type program struct {
	part, name, version string
	about               string // what it does in the suite
}

// prefix returns the common prefix of the program's step names.
func (p program) prefix() string {
	if p.part == wholeSuite {
		return ""
	}
	return p.part + "/"
}

// readPrograms reads lines of 'part | name | version | about'. The file is optional.
func readPrograms(file string) ([]program, error) {
	text, err := os.ReadFile(file)
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	var list []program
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		f := cells(line)
		if len(f) != 4 || slices.Contains(f, "") {
			return nil, fmt.Errorf("%s: %q: want part | name | version | what it does", file, line)
		}
		list = append(list, program{part: f[0], name: f[1], version: f[2], about: f[3]})
	}
	return list, nil
}
