package schema

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
)

// File describes a schema file.
type File struct {
	Name     string   `json:"name"`
	Uploaded bool     `json:"uploaded"`
	Types    []string `json:"types"` // the choices for [Library.Codec]
	Problem  string   `json:"problem,omitempty"`
}

// source is a schema file. It is immutable once the library has it.
type source struct {
	File
	owner      string
	document   document
	standalone summary // of the document without others
	bundle     *bundle
	retry      bool // Problem is an exceeded limit, possibly from a busy machine
}

// load compiles s with the documents that it needs, and returns the result.
func (p *pool) load(ctx context.Context, left *allowance, s source, needed []document) *source {
	s.bundle = newBundle(slices.Concat([]document{s.document}, needed)...)
	sum, err := p.summarize(ctx, left, s.bundle)
	s.retry = err != nil
	if s.retry {
		sum.Problem = problem(err)
	}
	if len(needed) == 0 {
		s.standalone = sum
	}
	s.Problem = sum.Problem
	s.Types = nil
	if sum.Avro && sum.Problem == "" {
		s.Types = []string{s.Name}
	}
	for _, message := range sum.Messages {
		s.Types = append(s.Types, s.Name+"#"+message)
	}
	return &s
}

// maxLookups bounds the names that one schema looks for, with those of the files that it uses.
const maxLookups = 4000

// A catalog finds the source that provides a name. If two do, the earlier wins.
type catalog struct {
	sources []*source
	exact   map[provided]int
	byBase  map[string][]string // the paths of Protobuf files, by their last element
}

type provided struct {
	avro bool
	name string
}

func newCatalog(sources []*source) catalog {
	c := catalog{sources, map[provided]int{}, map[string][]string{}}
	for i, s := range sources {
		names := s.standalone.Provides
		if names == nil && !s.standalone.Avro && strings.HasSuffix(s.Name, ".proto") {
			names = []string{s.Name} // so that its error is reported, not a missing import
		}
		for _, name := range names {
			if _, taken := c.exact[provided{s.standalone.Avro, name}]; taken {
				continue
			}
			c.exact[provided{s.standalone.Avro, name}] = i
			if base := path.Base(name); !s.standalone.Avro && len(c.byBase[base]) < maxLookups/10 {
				c.byBase[base] = append(c.byBase[base], name)
			}
		}
	}
	return c
}

// needed returns the documents that s uses, directly or not, in the catalog's order.
func (c catalog) needed(s *source) (documents []document) {
	used := map[int]bool{}
	seen := map[string]bool{}
	for _, name := range s.standalone.Provides {
		seen[name] = true
	}
	limit := len(seen) + maxLookups
	for queue := []*source{s}; len(queue) > 0; queue = queue[1:] {
		for _, name := range queue[0].standalone.Needs {
			if seen[name] || len(seen) > limit {
				continue
			}
			seen[name] = true
			if i, ok := c.find(s, name); ok && !used[i] {
				used[i] = true
				queue = append(queue, c.sources[i])
			}
		}
	}
	for _, i := range slices.Sorted(maps.Keys(used)) {
		documents = append(documents, c.sources[i].document)
	}
	return documents
}

func (c catalog) find(user *source, name string) (i int, ok bool) {
	i, ok = c.exact[provided{user.standalone.Avro, name}]
	if ok || user.standalone.Avro {
		return i, ok
	}
	for _, file := range c.byBase[path.Base(name)] {
		i = c.exact[provided{false, file}]
		if c.sources[i] != user && mayImport(name, file) {
			return i, true
		}
	}
	return 0, false
}
