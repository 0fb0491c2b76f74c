package arch

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxFileLines     = 500
	maxFunctionLines = 80
	maxColumns       = 100
	tabWidth         = 4
)

// isTable reports whether f is data in Go syntax, to which the size limits do not apply.
func (f file) isTable() bool {
	return ast.IsGenerated(f.ast) || strings.HasPrefix(f.path, "config/table_") && !f.test
}

func TestFilesAreSmall(t *testing.T) {
	_, files := tree(t)
	for _, f := range files {
		lines := strings.Count(f.source, "\n")
		if lines > maxFileLines && !f.isTable() {
			t.Errorf("%s has %d lines, the limit is %d", f.path, lines, maxFileLines)
		}
	}
}

func TestFunctionsAreSmall(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		for _, decl := range f.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok || f.isTable() {
				continue
			}
			start := fset.Position(fn.Pos())
			if lines := fset.Position(fn.End()).Line - start.Line + 1; lines > maxFunctionLines {
				t.Errorf("%s: %s has %d lines, the limit is %d",
					start, fn.Name, lines, maxFunctionLines)
			}
		}
	}
}

func TestLinesAreNarrow(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		if f.isTable() {
			continue
		}
		exempt := map[int]bool{}
		for n := range ast.Preorder(f.ast) {
			if lit, ok := n.(*ast.BasicLit); ok && isUnbreakable(lit.Value) {
				for i := range strings.Count(lit.Value, "\n") + 1 {
					exempt[fset.Position(lit.Pos()).Line+i] = true
				}
			}
		}
		for i, line := range strings.Split(f.source, "\n") {
			width := utf8.RuneCountInString(line) + (tabWidth-1)*strings.Count(line, "\t")
			if width > maxColumns && !exempt[i+1] {
				t.Errorf("%s:%d has %d columns, the limit is %d", f.path, i+1, width, maxColumns)
			}
		}
	}
}

// isUnbreakable reports whether a literal is long, and either raw or a single word.
func isUnbreakable(literal string) bool {
	return len(literal) > 60 && (literal[0] == '`' || !strings.Contains(literal, " "))
}

// Handlers and components take what they need. None of them holds or receives the Server.
func TestNothingPointsBackAtServer(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		if f.dir() != "server" || f.test {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			var fields []*ast.Field
			switch n := n.(type) {
			case *ast.StructType:
				fields = n.Fields.List
			case *ast.FuncType:
				fields = n.Params.List
			}
			for _, field := range fields {
				if types.ExprString(field.Type) == "*Server" {
					t.Errorf("%s: depends on the whole Server", fset.Position(field.Pos()))
				}
			}
		}
	}
}
