package schema

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"oncelog/config"
)

// File describes a schema file.
type File struct {
	Name     string   `json:"name"`
	Uploaded bool     `json:"uploaded"`
	Types    []string `json:"types"` // the choices for [Library.Codec]
	Problem  string   `json:"problem,omitempty"`
}

// source is a schema file. It is immutable once compile has returned.
type source struct {
	File
	owner string
	size  int
	types map[string]dataType

	avro   string                              // the text, if it is Avro
	protos []*descriptorpb.FileDescriptorProto // one, or those of a descriptor set
}

// parseSource recognizes the kind of a file by its content, because a pasted one has no extension.
func parseSource(name string, data []byte) *source {
	s := &source{File: File{Name: name}, size: len(data), types: map[string]dataType{}}
	var set descriptorpb.FileDescriptorSet
	if !isText(data) && proto.Unmarshal(data, &set) == nil && len(set.File) > 0 &&
		strings.HasSuffix(set.File[0].GetName(), ".proto") {
		s.protos = set.File
		return s
	}
	text := strings.TrimRight(config.DecodeText(data), "\x00\x1a")
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ").Replace(text)
	switch bare := strings.TrimSpace(stripComments(text)); {
	case bare == "":
		s.fail(errors.New("the schema is empty"))
	case strings.ContainsAny(bare[:1], `{["`) || path.Ext(name) == ".avsc":
		s.avro = stripComments(text)
	default:
		file, err := parseProto(name, text)
		if s.fail(err); err == nil {
			s.protos = append(s.protos, file)
		}
	}
	return s
}

// stripComments removes the comments that Java's Avro parser accepts, and keeps the line numbers.
func stripComments(text string) string {
	var out strings.Builder
	for i, quoted := 0, false; i < len(text); i++ {
		end := ""
		switch rest := text[i:]; {
		case quoted && rest[0] == '\\' && len(rest) > 1:
			out.WriteByte(text[i])
			i++
		case rest[0] == '"':
			quoted = !quoted
		case !quoted && strings.HasPrefix(rest, "//"):
			end = "\n"
		case !quoted && strings.HasPrefix(rest, "/*"):
			end = "*/"
		}
		if end == "" {
			out.WriteByte(text[i])
			continue
		}
		comment, _, _ := strings.Cut(text[i+2:], end)
		out.WriteString(strings.Repeat("\n", strings.Count(comment+end, "\n")))
		i += len(comment) + len(end) + 1
	}
	return out.String()
}

func (s *source) fail(err error) {
	if s.Problem = ""; err != nil {
		s.Problem, _ = printable([]byte(err.Error()), maxProblem)
	}
}

func (s *source) add(name string, t dataType) {
	s.Types, s.types[name] = append(s.Types, name), t
}

// compile fills in the types of the fresh sources. They may use each other and the others, of which
// earlier ones are preferred.
func compile(fresh, others []*source) {
	all := slices.Concat(fresh, others)
	var dependent []*source
	for _, s := range fresh {
		if s.avro == "" {
			s.compileProtos(all)
		} else if !s.compileAvro(new(avro.SchemaCache)) {
			dependent = append(dependent, s)
		}
	}
	// Files are tried alone first, because two versions of a schema define the same names.
	var cache avro.SchemaCache
	for waiting := all; len(dependent) > 0; {
		before := len(waiting)
		waiting = slices.DeleteFunc(waiting, func(s *source) bool {
			if i := slices.Index(dependent, s); i >= 0 {
				if !s.compileAvro(&cache) {
					return false
				}
				dependent = slices.Delete(dependent, i, i+1)
				return true
			}
			_, err := cache.Parse(s.avro, avro.WithLaxNames(nil))
			return err == nil
		})
		if len(waiting) == before {
			return
		}
	}
}

func (s *source) compileAvro(cache *avro.SchemaCache) bool {
	t, err := parseAvro(cache, s.avro)
	if s.fail(err); err == nil {
		s.add(s.Name, t)
	}
	return err == nil
}

func (s *source) compileProtos(all []*source) {
	find := func(path string) *descriptorpb.FileDescriptorProto {
		return cmp.Or(findImport([]*source{s}, path, false), findImport(all, path, false),
			findImport(slices.DeleteFunc(slices.Clone(all), s.is), path, true))
	}
	for _, file := range slices.Backward(s.protos) { // a set lists the imports first
		if len(s.protos) > 1 && strings.HasPrefix(file.GetName(), "google/protobuf/") {
			continue
		}
		linked, err := linkProto(file, find)
		if err != nil {
			s.fail(err)
			continue
		}
		for _, t := range linked.messages() {
			s.add(s.Name+"#"+string(t.message.FullName()), t)
		}
	}
}

func (s *source) is(other *source) bool { return s == other }

// findImport returns the file with the given path. If loose, one path may be the end of the other,
// because an upload has no directory, and the operator's may not be the root of the imports.
func findImport(sources []*source, path string, loose bool) *descriptorpb.FileDescriptorProto {
	for _, s := range sources {
		for _, file := range s.protos {
			name := file.GetName()
			if name == path || loose && !strings.HasPrefix(path, "google/protobuf/") &&
				(strings.HasSuffix(path, "/"+name) || strings.HasSuffix(name, "/"+path)) {
				return file
			}
		}
	}
	return nil
}
