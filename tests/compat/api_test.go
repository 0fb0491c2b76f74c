package compat

import (
	"flag"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

var recordFrom = flag.String("record", "", "replace api.txt with the API of this `checkout`")

// exceptions maps each accepted change, as TestAPI reports it, to the reason for accepting it.
var exceptions = map[string]string{
	lanes + "Stage.Begin: changed from func(" + tables + "Table, *" + lanes + "Outbox) (" + lanes +
		"CommitFunc, " + lanes + "Changeset) to func(" + tables + "Table) " +
		"(func(context.Context, *" + lanes + "Call) error, " + lanes + "Changeset)": onlyInPlan,
	tables + "Table.Ascend: changed from func(string, func(key string, value []byte) bool) error " +
		"to func(" + tables + "Span, func(key string, value []byte) bool) error": onlyInPlan,
	"oncelog/cluster.RepairAdvice" + adviceChange:           adviceInErrors,
	"oncelog/cluster/raftstore.RepairAdvice" + adviceChange: adviceInErrors,

	outbox + "Table.Archive: added":           onlyInOpen,
	outbox + "Table.Changed: added":           onlyInOpen,
	outbox + "Table.Confirm: added":           onlyInOpen,
	outbox + "Table.ID: removed":              onlyInOpen,
	outbox + "Table.Identity: added":          onlyInOpen,
	outbox + "Table.List: added":              onlyInOpen,
	outbox + "Table.MoveToDeadLetters: added": onlyInOpen,
	outbox + "Table.NextID: added":            onlyInOpen,
	outbox + "Table.Reaches: added":           onlyInOpen,
	outbox + "Table.ShowDebt: added":          onlyInOpen,
	outbox + "Table.ShowGap: added":           onlyInOpen,
	outbox + "Table.Delete: changed from func(context.Context, " + outbox + "Receipt) error " +
		"to func(context.Context, " + outbox + "Receipt) (int64, error)": onlyInOpen,
	outbox + "Table.Read: changed from func(context.Context, int) ([]" + outbox +
		"Row, bool, error) to func(context.Context, " + outbox + "Selection) ([]" + outbox +
		"Row, bool, error)": onlyInOpen,
}

const (
	adviceChange = `: value changed from "run \"broker repair\" with the broker's settings ` +
		`(--config, --set) t... to "run \"oncelog repair\" with the broker's settings ` +
		`(--config, --set) ...`
	adviceInErrors = "the constant must equal the text in errors, which names the command oncelog"
)

const (
	lanes      = "oncelog/topology/internal/lane."
	tables     = "oncelog/topology/internal/table."
	onlyInPlan = "Only Topology.Plan exposes it, whose type was always documented to change, and " +
		"no other module can obtain or implement a Table."
)

const (
	outbox     = "oncelog/internal/outbox."
	onlyInOpen = "Only the type of OutboxOptions.Open exposes it, and no other module can obtain " +
		"or implement a Table."
)

func TestAPI(t *testing.T) {
	root := "../.."
	if *recordFrom != "" {
		root = *recordFrom
	}
	current := record(importablePackages(t, root))
	changes := breakingChanges(t, string(must(os.ReadFile("api.txt"))), current)
	for _, change := range changes {
		if exceptions[change] == "" {
			t.Error(change)
		}
	}
	for change := range exceptions {
		if !slices.Contains(changes, change) {
			t.Errorf("the exception %q is no longer needed", change)
		}
	}
	if *recordFrom != "" && !t.Failed() {
		check(os.WriteFile("api.txt", []byte(current), 0o644))
	}
}

// importablePackages compiles the module at root and returns what other modules can import.
func importablePackages(t *testing.T, root string) (importable []*types.Package) {
	list := func(args ...string) []string {
		cmd := exec.Command("go", append([]string{"list"}, args...)...)
		cmd.Dir = root
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v", cmd, err)
		}
		return strings.Fields(string(out))
	}
	paths := list("-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
	paths = slices.DeleteFunc(paths, isInternal)
	files := list(append([]string{"-export", "-f", "{{.Export}}"}, paths...)...)
	open := func(path string) (io.ReadCloser, error) {
		return os.Open(files[slices.Index(paths, path)])
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", open)
	for _, path := range paths {
		importable = append(importable, must(compiled.Import(path)))
	}
	return importable
}

// breakingChanges returns apidiff's incompatible changes between two records.
func breakingChanges(t *testing.T, released, current string) (changes []string) {
	// A type of another module still exists when this module no longer mentions it.
	_, foreign, _ := strings.Cut(released, foreignHeading)
	for decl := range strings.Lines(foreign) {
		end := len("type ") + strings.IndexAny(decl[len("type "):], " [")
		if !strings.Contains(current, "\n"+decl[:end+1]) {
			current += decl
		}
	}
	for _, c := range apidiff.Changes(load(t, released), load(t, current)).Changes {
		if !c.Compatible {
			changes = append(changes, fromIdentifier.Replace(c.Message))
		}
	}
	return changes
}

// A qualified name becomes an identifier by replacing its punctuation with letters. The first
// letter determines whether the identifier is exported.
var (
	toIdentifier   = strings.NewReplacer("/", "ノ", ".", "ㆍ", "-", "ー")
	fromIdentifier = strings.NewReplacer("ノ", "/", "ㆍ", ".", "ー", "-", "Ξ", "", "ξ", "")
	packageLine    = regexp.MustCompile(`(?m)^package (\w+) "(.*)"$`)
)

// load type-checks a record as a single package, because apidiff compares the types of other
// packages by name only. In one package it follows exposed internal types and type arguments, and
// accepts a type that was moved behind an alias or, if it is internal, renamed.
func load(t *testing.T, record string) *types.Package {
	source := qualifiedName.ReplaceAllStringFunc(record, func(name string) string {
		dot := strings.LastIndex(name, ".")
		switch {
		case name[0] == '"':
			return name
		case isOurs(name) && (isInternal(name[:dot]) || !token.IsExported(name[dot+1:])):
			return "ξ" + toIdentifier.Replace(name)
		}
		return "Ξ" + toIdentifier.Replace(name)
	})
	source = packageLine.ReplaceAllStringFunc(source, func(line string) string {
		m := packageLine.FindStringSubmatch(line)
		return "const Ξ" + toIdentifier.Replace(m[2]) + ` = "` + m[1] + `"`
	})
	return typeCheck(t, "api", "package api;"+source, nil)
}

func typeCheck(t *testing.T, path, source string, imports types.Importer) *types.Package {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(fromIdentifier.Replace(err.Error()))
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: imports}
	p, err := config.Check(path, fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(fromIdentifier.Replace(err.Error()))
	}
	return p
}
