package schema

import (
	"context"
	"slices"
	"strings"
	"time"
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
	owner    string
	document document
	alone    summary // of the document without others
	bundle   *bundle
	retry    bool // Problem is that of a limit, which a busy machine can cause
}

// load compiles s with the documents that it needs, and returns the result.
func (p *pool) load(ctx context.Context, deadline time.Time, s source, needed []document) *source {
	s.bundle = newBundle(slices.Concat([]document{s.document}, needed)...)
	sum, err := p.summarize(ctx, deadline, s.bundle)
	if s.retry = err != nil; s.retry {
		sum.Problem = problem(err)
	}
	if len(needed) == 0 {
		s.alone = sum
	}
	s.Problem, s.Types = sum.Problem, nil
	if sum.Avro && sum.Problem == "" {
		s.Types = []string{s.Name}
	}
	for _, message := range sum.Messages {
		s.Types = append(s.Types, s.Name+"#"+message)
	}
	return &s
}

// needed returns the documents that s uses, directly or not, in the order of others. Of two that
// provide a name, it takes the earlier.
func (s *source) needed(others []*source) (documents []document) {
	used := make([]bool, len(others))
	for queue := []*source{s}; len(queue) > 0; queue = queue[1:] {
		for _, name := range queue[0].alone.Needs {
			if i := s.provider(others, name); i >= 0 && !used[i] {
				used[i], queue = true, append(queue, others[i])
			}
		}
	}
	for i, other := range others {
		if used[i] {
			documents = append(documents, other.document)
		}
	}
	return documents
}

func (s *source) provider(others []*source, name string) int {
	if slices.Contains(s.alone.Provides, name) {
		return -1
	}
	loose := -1
	for i, other := range others {
		provides := other.alone.Provides
		switch {
		case other == s || other.alone.Avro != s.alone.Avro:
			continue
		case provides == nil && !s.alone.Avro && strings.HasSuffix(other.Name, ".proto"):
			provides = []string{other.Name} // so that its error is reported, not a missing import
		}
		if slices.Contains(provides, name) {
			return i
		} else if loose < 0 && !s.alone.Avro &&
			slices.ContainsFunc(provides, func(file string) bool { return mayImport(name, file) }) {
			loose = i
		}
	}
	return loose
}
