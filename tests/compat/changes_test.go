package compat

import (
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestChangesToTheRecordAreReported(t *testing.T) {
	released := string(must(os.ReadFile("api.txt")))
	current := strings.NewReplacer(
		"func oncelog/server.New(", "func oncelog/server.Create(",
		`package arch "oncelog/tests/arch"`, "",
	).Replace(released)
	want := []string{"oncelog/server.New: removed", "oncelog/tests/arch: removed"}
	if got := breakingChanges(t, released, current); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// sample has one package per paragraph, each after those that it imports.
const sample = `example.org/dep
package dep
type Seq[T any] func(T)
type Reader interface{ Read() }
type Writer interface{ Write() }

oncelog/internal/disk
package disk
type File struct{ Size int }
func (File) Sync() {}
func Unexposed() {}

oncelog/lib
package lib
import ("example.org/dep"; "oncelog/internal/disk")
const Limit, Ratio, Key = 10, 0.5, "log.dirs"
type base struct{ ID int }
func (*base) Close() {}
type Options struct{ base; Name string; hidden int }
type Entry struct{ Key string }
type Sink interface{ Put(Entry) }
type Event interface{ event() }
func (Entry) event() {}
func Open(o Options) (f *disk.File) { return }
func Copy(dep.Reader) (s dep.Seq[int]) { return }
func Sort[T any](list []T) {}
`

type packageSet map[string]*types.Package

func (s packageSet) Import(path string) (*types.Package, error) { return s[path], nil }

func recordOf(t *testing.T, module string) string {
	packages := packageSet{}
	for paragraph := range strings.SplitSeq(module, "\n\n") {
		path, source, _ := strings.Cut(paragraph, "\n")
		packages[path] = typeCheck(t, path, source, packages)
	}
	return record([]*types.Package{packages["oncelog/lib"]})
}

// Each case edits the sample. It must be reported if and only if another module could notice it.
func TestOnlyVisibleChangesAreReported(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"func Open", "func open", "lib.Open: removed"},
		{"o Options", "o *Options", "lib.Open: changed"},
		{"10,", "11,", "lib.Limit: value changed"},
		{"0.5", "0.25", "lib.Ratio: value changed"},
		{"log.dirs", "log.dir", "lib.Key: value changed"},
		{"Name string", "Name []byte", "Options.Name: changed"},
		{"hidden int", "hidden []int", "Options: old is comparable"},
		{"ID int", "id int", "Options.ID: removed"},
		{"Close()", "Stop()", "Options).Close: removed"},
		{"Put(Entry)", "Put(Entry); Flush()", "Sink.Flush: added"},
		{"(Entry) event", "(*Entry) event", "Entry: no longer implements"},
		{"Sync()", "Flush()", "disk.File.Sync: removed"},
		{"Size int", "Size int64", "disk.File.Size: changed"},
		{"dep.Seq[int]", "dep.Seq[string]", "lib.Copy: changed"},
		{"dep.Reader", "dep.Writer", "lib.Copy: changed"},
		{"Sort[T any]", "Sort[T comparable]", "lib.Sort: changed"},

		{"hidden int", "Added int", ""},
		{"base", "common", ""},
		{"o Options", "options Options", ""},
		{"File", "Handle", ""},
		{"Unexposed", "other", ""},
		{"Read()", "Read(); Close()", ""},
		{"type Entry struct{ Key string }\ntype Sink",
			"type Entry = moved\ntype moved struct{ Key string }\ntype Sink", ""},
	} {
		edited := strings.ReplaceAll(sample, c.from, c.to)
		if edited == sample {
			t.Fatalf("the sample has no %q", c.from)
		}
		got := strings.Join(breakingChanges(t, recordOf(t, sample), recordOf(t, edited)), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q to %q: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}
