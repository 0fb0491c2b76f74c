package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Logging is log/slog; package log is ours.
func TestStandardLogIsBanned(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		for _, spec := range f.ast.Imports {
			if spec.Path.Value == `"log"` {
				t.Errorf("%s: the standard log package is banned, use log/slog",
					fset.Position(spec.Pos()))
			}
		}
	}
}

// Code and tests wait for events, not for time to pass. A receive from time.After is a sleep too,
// unless it is one of several cases of a select.
func TestNoSleeps(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		if inBubble(f) {
			continue
		}
		timeouts := map[ast.Node]bool{}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectStmt:
				for _, clause := range n.Body.List {
					timeouts[clause.(*ast.CommClause).Comm] = len(n.Body.List) > 1
				}
			case *ast.UnaryExpr:
				if n.Op == token.ARROW && callsTime(n.X, "After") {
					t.Errorf("%s: <-time.After is a sleep", fset.Position(n.Pos()))
				}
			case *ast.CallExpr:
				if callsTime(n, "Sleep") {
					t.Errorf("%s: time.Sleep", fset.Position(n.Pos()))
				}
			}
			return n == nil || !timeouts[n]
		})
	}
}

// callsTime reports whether e calls the named function of package time.
func callsTime(e ast.Expr, name string) bool {
	call, ok := e.(*ast.CallExpr)
	return ok && types.ExprString(call.Fun) == "time."+name
}

// inBubble reports whether f uses synctest, where a sleep only advances the fake clock.
func inBubble(f file) bool {
	return f.test && slices.ContainsFunc(f.ast.Imports, func(s *ast.ImportSpec) bool {
		return s.Path.Value == `"testing/synctest"`
	})
}

func TestNoUnfinishedWork(t *testing.T) {
	fset, files := tree(t)
	mark := regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X|HA` + `CK)\b`)
	for _, f := range files {
		for _, group := range f.ast.Comments {
			for _, c := range group.List {
				if m := mark.FindString(c.Text); m != "" {
					t.Errorf("%s: %s", fset.Position(c.Pos()), m)
				}
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING &&
				strings.Contains(lit.Value, "unwrit"+"ten") {
				t.Errorf("%s: placeholder text", fset.Position(lit.Pos()))
			}
			return true
		})
	}
}

func TestPackagesHaveADoc(t *testing.T) {
	_, files := tree(t)
	documented := map[string]bool{}
	for _, f := range files {
		if path.Base(f.path) == "doc.go" {
			if f.ast.Doc == nil || !strings.HasPrefix(f.ast.Doc.Text(), "Package ") &&
				f.ast.Name.Name != "main" {
				t.Errorf("%s: does not begin with a package comment", f.path)
			}
			documented[f.dir()] = true
		}
	}
	for dir := range dirsOf(files) {
		if !documented[dir] {
			t.Errorf("%s: has no doc.go", dir)
		}
	}
}

func dirsOf(files []file) map[string]bool {
	dirs := map[string]bool{}
	for _, f := range files {
		if !f.test {
			dirs[f.dir()] = true
		}
	}
	return dirs
}

// One node is a cluster of one. server.New and cluster.Open choose between the two once, so code
// that serves requests must not test which it is.
func TestSingleOrClusterIsChosenOnce(t *testing.T) {
	allowed := strings.Fields(`
		server/server.go server/quorumstate.go cluster/controller.go
		config cmd/broker doctor/host inspect security/setup server/check.go server/datadirs.go
		internal/credentials internal/member survey/security.go
		partition`) // the choice; settings and commands; files that only a cluster needs
	fset, files := tree(t)
	for _, f := range files {
		if f.test || slices.Contains(allowed, f.path) || slices.Contains(allowed, f.dir()) {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == "Clustered" {
				t.Errorf("%s: put the difference into the node's role", fset.Position(n.Pos()))
			}
		}
	}
}
