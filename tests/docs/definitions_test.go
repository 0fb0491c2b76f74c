package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Metrics are read from the source, because no single broker exports all of them: some need a
// cluster or a feature, and a vector is invisible until it has a sample. tests/operations checks
// the result against running brokers.

type metric struct {
	name, kind, help string
	labels           []string
}

var constructor = regexp.MustCompile(`^prometheus\.New(Desc|Counter|Gauge|Histogram|Summary)`)

// definedMetrics returns the broker's metrics, sorted by name.
func definedMetrics(t *testing.T) (all []metric) {
	fset := token.NewFileSet()
	packages := map[string][]*ast.File{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		skipped := []string{".git", "data", "examples", "tests", "topology"}
		if slices.Contains(skipped, name) && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return err
		}
		if source := read(t, name); strings.Contains(source, `client_golang/prometheus"`) {
			file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
			packages[path.Dir(name)] = append(packages[path.Dir(name)], file)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, files := range packages {
		f := finder{evaluated: map[*ast.CallExpr]bool{}}
		f.scan(files)
		all = append(all, f.found...)
		for call, ok := range f.evaluated {
			// Clients choose the names of the metrics that they push.
			where := fset.Position(call.Pos())
			if !ok && (path.Dir(where.Filename) != "telemetry" || len(call.Args) != 4) {
				t.Errorf("%s: the metric's name, help or labels are not constant", where)
			}
		}
	}
	slices.SortFunc(all, func(a, b metric) int { return strings.Compare(a.name, b.name) })
	return all
}

// A finder evaluates the calls of Prometheus's constructors in one package. It inlines helpers,
// which are the functions with a parameter named help.
type finder struct {
	found     []metric
	evaluated map[*ast.CallExpr]bool // by constructor call
}

// A value is an expression together with the scope of its names.
type value struct {
	expr  ast.Expr
	scope *scope
}

type scope struct {
	names map[string]value
	outer *scope
}

func (f *finder) scan(files []*ast.File) {
	pkg := &scope{names: map[string]value{}}
	for _, file := range files {
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); !ok {
				pkg.declare(decl)
			} else if fn.Recv == nil {
				pkg.names[fn.Name.Name] = value{&ast.FuncLit{Type: fn.Type, Body: fn.Body}, pkg}
			}
		}
		for n := range ast.Preorder(file) {
			call, ok := n.(*ast.CallExpr)
			if ok && constructor.MatchString(types.ExprString(call.Fun)) {
				f.evaluated[call] = false
			}
		}
	}
	for _, file := range files {
		for _, decl := range file.Decls {
			local := &scope{map[string]value{}, pkg}
			local.declare(decl)
			f.visit(decl, local)
		}
	}
}

// declare adds the constants and variables that are defined in n.
func (s *scope) declare(n ast.Node) {
	for n := range ast.Preorder(n) {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, v := range n.Values {
				s.names[n.Names[i].Name] = value{v, s}
			}
		case *ast.AssignStmt:
			if n.Tok == token.DEFINE && len(n.Lhs) == 1 {
				s.names[types.ExprString(n.Lhs[0])] = value{n.Rhs[0], s}
			}
		}
	}
}

func (f *finder) visit(n ast.Node, s *scope) {
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return !isHelper(n.Type)
		case *ast.FuncLit:
			return !isHelper(n.Type)
		case *ast.CallExpr:
			if m := constructor.FindStringSubmatch(types.ExprString(n.Fun)); m != nil {
				f.evaluated[n] = f.add(m[1], n.Args, s)
			} else if body, inner := inline(n, s); body != nil {
				f.visit(body, inner)
			}
		}
		return true
	})
}

// add reports whether the arguments of a constructor could be evaluated.
func (f *finder) add(kind string, args []ast.Expr, s *scope) bool {
	arg := func(i int) value { return value{args[i], s} }
	m := metric{kind: strings.ToLower(kind)}
	if kind == "Desc" { // the type follows from Prometheus's naming convention
		m.name = arg(0).text()
		m.help = arg(1).text()
		m.kind = "gauge"
		m.labels = append(arg(2).keys(), arg(3).keys()...)
		if strings.HasSuffix(m.name, "_total") {
			m.kind = "counter"
		}
	} else {
		opts := arg(0)
		m.name = strings.Join(strings.Fields(opts.field("Namespace").text()+" "+
			opts.field("Subsystem").text()+" "+opts.field("Name").text()), "_")
		m.help = opts.field("Help").text()
		m.labels = append(opts.field("ConstLabels").keys(), arg(len(args)-1).list()...)
	}
	if m.name == "" || m.help == "" || strings.Contains(m.name+m.help, unknown) ||
		slices.Contains(m.labels, unknown) {
		return false
	}
	f.found = append(f.found, m)
	return true
}

func parameters(fn *ast.FuncType) (names []string) {
	for _, field := range fn.Params.List {
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
	}
	return names
}

func isHelper(fn *ast.FuncType) bool { return slices.Contains(parameters(fn), "help") }

// inline returns the body of the helper that call calls, and a scope with its arguments.
func inline(call *ast.CallExpr, s *scope) (*ast.BlockStmt, *scope) {
	callee := value{call.Fun, s}.resolve()
	fn, ok := callee.expr.(*ast.FuncLit)
	if !ok || !isHelper(fn.Type) {
		return nil, nil
	}
	inner := &scope{map[string]value{}, callee.scope}
	for i, name := range parameters(fn.Type) {
		if i < len(call.Args) {
			inner.names[name] = value{call.Args[i], s}
		}
	}
	return fn.Body, inner
}

// resolve follows names, conversions to an Opts type, and helpers that only return a value.
func (v value) resolve() value {
	switch e := v.expr.(type) {
	case *ast.Ident:
		for s := v.scope; s != nil; s = s.outer {
			if bound, ok := s.names[e.Name]; ok {
				return bound.resolve()
			}
		}
	case *ast.CallExpr:
		if strings.HasSuffix(types.ExprString(e.Fun), "Opts") && len(e.Args) == 1 {
			return value{e.Args[0], v.scope}.resolve()
		}
		if body, inner := inline(e, v.scope); body != nil {
			if r, ok := body.List[0].(*ast.ReturnStmt); ok {
				return value{r.Results[0], inner}.resolve()
			}
		}
	}
	return v
}

// unknown stands for a string that is not constant.
const unknown = "\x00"

func (v value) text() string {
	v = v.resolve()
	switch e := v.expr.(type) {
	case nil:
		return ""
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		return value{e.X, v.scope}.text() + value{e.Y, v.scope}.text()
	}
	return unknown
}

// elements returns the keys and values of a composite literal. A key may be nil.
func (v value) elements() (keys, values []value) {
	v = v.resolve()
	if literal, ok := v.expr.(*ast.CompositeLit); ok {
		for _, e := range literal.Elts {
			var key ast.Expr
			if pair, ok := e.(*ast.KeyValueExpr); ok {
				key = pair.Key
				e = pair.Value
			}
			keys = append(keys, value{key, v.scope})
			values = append(values, value{e, v.scope})
		}
	}
	return keys, values
}

func (v value) field(name string) value {
	keys, values := v.elements()
	for i, key := range keys {
		if types.ExprString(key.expr) == name {
			return values[i]
		}
	}
	return value{}
}

// list returns the strings of a slice.
func (v value) list() (texts []string) {
	keys, values := v.elements()
	for i := range values {
		if keys[i].expr == nil {
			texts = append(texts, values[i].text())
		}
	}
	return texts
}

// keys returns the keys of a map, or the strings of a slice.
func (v value) keys() []string {
	texts := v.list()
	keys, _ := v.elements()
	for _, key := range keys {
		if key.expr != nil {
			texts = append(texts, key.text())
		}
	}
	return texts
}
