package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// The ways to fold several statements into one.
const (
	sharedLine     = "two statements share a line"
	idleHeader     = "an initializer may only declare what the condition tests"
	elseAfterJump  = "an else follows a branch that returns or jumps"
	needlessTuple  = "assign one value in a statement, unless the order would matter"
	nothingIsWrong = ""
)

func TestOneStatementOneLine(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		findFolds(fset, f.ast, func(at token.Pos, problem string) {
			t.Errorf("%s: %s", fset.Position(at), problem)
		})
	}
}

func TestFoldsAreFound(t *testing.T) {
	for body, want := range map[string]string{
		"go func() { a(); b() }()":                     sharedLine,
		"go func() { a() }()":                          nothingIsWrong,
		"if d.busy = false; ended {}":                  idleHeader,
		"if err = f(); err != nil {}":                  idleHeader,
		"if n++; n > 3 {}":                             idleHeader,
		"if f(); ended {}":                             idleHeader,
		"if x := f(); other.x {}":                      idleHeader,
		"if x, y := f(), g(); x > 0 {}":                idleHeader,
		"if a {} else if n++; n > 3 {}":                idleHeader,
		"switch n++; {\ncase n > 3:\n}":                idleHeader,
		"switch f(); v.(type) {}":                      idleHeader,
		"if v, ok := m[k]; ok {}":                      nothingIsWrong,
		"if got, want := f(), 1; got != want {}":       nothingIsWrong,
		"switch n := f(); {\ncase n > 3:\n}":           nothingIsWrong,
		"if a { return } else { f() }":                 elseAfterJump,
		"if a { continue } else if b { f() }":          elseAfterJump,
		"if a { panic(1) } else { f() }":               elseAfterJump,
		"if a { f() } else if b { return } else {}":    nothingIsWrong,
		"a, b := f(), g()":                             needlessTuple,
		"var a, b = f(), g()":                          needlessTuple,
		"old, s.x = s.x, 0":                            needlessTuple,
		"for i, sum := 0, 0; i < n; i++ {}":            needlessTuple,
		"for a, b := 0, 0; a < b; {}":                  needlessTuple,
		"a, b := f()":                                  nothingIsWrong,
		"s[i], s[j] = s[j], s[i]":                      nothingIsWrong,
		"for i, j := 0, n; i < j; i, j = i+1, j-1 { }": nothingIsWrong,
	} {
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, "", "package p\nfunc _() {\n"+body+"\n}", 0)
		if err != nil {
			t.Fatal(err)
		}
		got := nothingIsWrong
		findFolds(fset, parsed, func(_ token.Pos, problem string) { got += problem })
		if got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}

// findFolds reports each place in f where statements are folded together.
func findFolds(fset *token.FileSet, f *ast.File, report func(at token.Pos, problem string)) {
	checkHeader := func(init ast.Stmt, tests ...ast.Node) {
		if init != nil && !declaresWhatIsTested(init, tests) {
			report(init.Pos(), idleHeader)
		}
	}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.BlockStmt:
			findFoldsInList(fset, n.List, report)
		case *ast.CaseClause:
			findFoldsInList(fset, n.Body, report)
		case *ast.CommClause:
			findFoldsInList(fset, n.Body, report)
		case *ast.IfStmt:
			checkHeader(n.Init, n.Cond)
		case *ast.SwitchStmt:
			checkHeader(n.Init, testsOf(n)...)
		case *ast.TypeSwitchStmt:
			checkHeader(n.Init, n.Assign)
		case *ast.ForStmt:
			if hasNeedlessTuple(n) {
				report(n.Pos(), needlessTuple)
			}
		case *ast.ValueSpec:
			if len(n.Values) > 1 {
				report(n.Pos(), needlessTuple)
			}
		}
	}
}

// findFoldsInList checks the statements of one block. An if that follows an else is not among them.
// It may need its own else, because an earlier branch does not return.
func findFoldsInList(fset *token.FileSet, list []ast.Stmt, report func(token.Pos, string)) {
	for i, s := range list {
		if i > 0 && fset.Position(list[i-1].End()).Line == fset.Position(s.Pos()).Line {
			report(s.Pos(), sharedLine)
		}
		switch s := s.(type) {
		case *ast.IfStmt:
			if s.Else != nil && endsInJump(s.Body) {
				report(s.Else.Pos(), elseAfterJump)
			}
		case *ast.AssignStmt:
			if len(s.Rhs) > 1 && !isSimultaneous(s) {
				report(s.Pos(), needlessTuple)
			}
		}
	}
}

// testsOf returns the expressions that decide which case of s runs.
func testsOf(s *ast.SwitchStmt) (tests []ast.Node) {
	if s.Tag != nil {
		tests = append(tests, s.Tag)
	}
	for _, clause := range s.Body.List {
		for _, e := range clause.(*ast.CaseClause).List {
			tests = append(tests, e)
		}
	}
	return tests
}

// declaresWhatIsTested reports whether init is a short variable declaration, and the tests use a
// result of each of its expressions.
func declaresWhatIsTested(init ast.Stmt, tests []ast.Node) bool {
	declaration, ok := init.(*ast.AssignStmt)
	if !ok || declaration.Tok != token.DEFINE {
		return false
	}
	tested := 0
	for _, name := range declaration.Lhs {
		if slices.ContainsFunc(tests, func(test ast.Node) bool { return mentions(test, name) }) {
			tested++
		}
	}
	return tested >= len(declaration.Rhs)
}

// hasNeedlessTuple reports whether the header of loop initializes several variables, although it
// does not step through them together.
func hasNeedlessTuple(loop *ast.ForStmt) bool {
	init, ok := loop.Init.(*ast.AssignStmt)
	if !ok || len(init.Rhs) == 1 {
		return false
	}
	if loop.Post == nil {
		return true
	}
	uses := []ast.Node{loop.Post}
	if loop.Cond != nil {
		uses = append(uses, loop.Cond)
	}
	return !declaresWhatIsTested(init, uses)
}

func endsInJump(block *ast.BlockStmt) bool {
	if len(block.List) == 0 {
		return false
	}
	switch last := block.List[len(block.List)-1].(type) {
	case *ast.ReturnStmt, *ast.BranchStmt:
		return true
	case *ast.ExprStmt:
		call, ok := last.X.(*ast.CallExpr)
		return ok && types.ExprString(call.Fun) == "panic"
	}
	return false
}

// isSimultaneous reports whether a value of s needs the old value of an earlier target, as in a
// swap.
func isSimultaneous(s *ast.AssignStmt) bool {
	for i, target := range s.Lhs {
		for _, value := range s.Rhs[i+1:] {
			if mentions(value, target) {
				return true
			}
		}
	}
	return false
}

// mentions reports whether wanted occurs in n. A field does not count as a variable of its name.
func mentions(n ast.Node, wanted ast.Expr) bool {
	text := types.ExprString(wanted)
	fields := map[ast.Expr]bool{}
	for part := range ast.Preorder(n) {
		if selector, ok := part.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		if e, ok := part.(ast.Expr); ok && !fields[e] && types.ExprString(e) == text {
			return true
		}
	}
	return false
}
