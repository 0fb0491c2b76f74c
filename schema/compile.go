package schema

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"oncelog/config"
)

// parsed is a document whose names are not resolved yet. It is immutable.
type parsed struct {
	isAvro bool
	avro   any                                 // the schema's JSON
	protos []*descriptorpb.FileDescriptorProto // one, or those of a descriptor set
	err    error
}

// parse recognizes the kind of a file by its content, because a pasted one has no extension.
func parse(d document) *parsed {
	p := new(parsed)
	var set descriptorpb.FileDescriptorSet
	if !isText(d.Data) && proto.Unmarshal(d.Data, &set) == nil && len(set.File) > 0 &&
		strings.HasSuffix(set.File[0].GetName(), ".proto") {
		return &parsed{protos: set.File}
	}
	// Confluent's clients other than Java's register a descriptor, which a registry may return.
	data, err := base64.StdEncoding.DecodeString(string(d.Data))
	if d.Kind == protoKind && err == nil {
		if file := new(descriptorpb.FileDescriptorProto); proto.Unmarshal(data, file) == nil {
			file.Name = &d.Name
			return &parsed{protos: append(p.protos, file)}
		}
	}
	text := strings.TrimRight(config.DecodeText(d.Data), "\x00\x1a")
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ").Replace(text)
	stripped := stripComments(text)
	switch bare := strings.TrimSpace(stripped); {
	case bare == "":
		p.err = errors.New("the schema is empty")
	case d.Kind == avroKind, d.Kind == "" &&
		(strings.ContainsAny(bare[:1], `{["`) || strings.EqualFold(path.Ext(d.Name), ".avsc")):
		p.isAvro = true
		p.avro, p.err = parseJSON(stripped)
	default:
		var file *descriptorpb.FileDescriptorProto
		file, p.err = parseProto(d.Name, text)
		if p.err == nil {
			p.protos = append(p.protos, file)
		}
	}
	return p
}

// stripComments removes the comments that Java's Avro parser accepts, and keeps the line numbers.
func stripComments(text string) string {
	var out strings.Builder
	quoted := false
	for i := 0; i < len(text); i++ {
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

// compiled is a bundle that is ready for jobs. It is immutable.
type compiled struct {
	summary
	avro   *avroType
	protos []*protoFile // of the first document
}

// compile compiles a bundle. cache has the documents that were parsed before, and gets the others.
func compile(documents []document, cache map[digest]*parsed) *compiled {
	c := new(compiled)
	if len(documents) == 0 {
		return c
	}
	var all []*parsed
	var err error
	for i, d := range documents {
		if cache[d.Digest] == nil {
			cache[d.Digest] = parse(d)
		}
		all = append(all, cache[d.Digest])
		if err == nil && all[i].err != nil {
			err = all[i].err
			if i > 0 && all[i].isAvro {
				err = fmt.Errorf("%s: %w", d.Name, err)
			}
		}
	}
	c.Avro = all[0].isAvro
	switch {
	case err != nil:
	case c.Avro:
		err = c.linkAvro(all)
	default:
		err = c.linkProtos(all)
	}
	// The library keeps the names, and each repeats its package.
	room := 8*len(documents[0].Data) + 16<<10
	for _, name := range slices.Concat(c.Provides, c.Messages) {
		room -= len(name) + len(documents[0].Name)
	}
	if room < 0 {
		c.summary = summary{}
		err = errors.New("the names of the schema's types are too long")
	}
	c.Needs = slices.Clone(slices.DeleteFunc(c.Needs, func(name string) bool {
		room -= len(name) + nodeCost
		return room < 0
	}))
	c.Problem = problem(err)
	return c
}

func (c *compiled) linkAvro(all []*parsed) (err error) {
	p := newAvroParser()
	c.avro, err = p.parse(all[0].avro, "")
	c.Provides = slices.Sorted(maps.Keys(p.named))
	for _, other := range all[1:] {
		if err == nil && other.isAvro {
			_, err = p.parse(other.avro, "")
		}
	}
	c.Needs = p.resolve()
	if err == nil && len(c.Needs) > 0 {
		err = fmt.Errorf("the type %.200q is not defined; add its schema first", c.Needs[0])
	}
	return err
}

func (c *compiled) linkProtos(all []*parsed) (failed error) {
	var files []*descriptorpb.FileDescriptorProto
	for _, p := range all {
		files = append(files, p.protos...)
	}
	own := all[0].protos
	find := func(path string) *descriptorpb.FileDescriptorProto {
		i := slices.IndexFunc(files, func(f *descriptorpb.FileDescriptorProto) bool {
			return f.GetName() == path
		})
		for j := len(own); i < 0 && j < len(files); j++ {
			if mayImport(path, files[j].GetName()) {
				i = j
			}
		}
		if i >= 0 {
			return files[i]
		}
		if !slices.Contains(c.Needs, path) {
			c.Needs = append(c.Needs, path)
		}
		return nil
	}
	for _, file := range slices.Backward(own) { // a set lists the imports first
		c.Provides = append(c.Provides, file.GetName())
		if len(own) > 1 && strings.HasPrefix(file.GetName(), "google/protobuf/") {
			continue
		}
		for _, path := range file.Dependency {
			find(path) // a failed link does not visit them all
		}
		linked, err := linkProto(file, find)
		failed = cmp.Or(failed, err)
		if err == nil {
			c.protos = append(c.protos, linked)
			for _, m := range linked.messages {
				c.Messages = append(c.Messages, string(m.FullName()))
			}
		}
	}
	return failed
}

// mayImport reports whether an import that names no file exactly may mean the given one. One path
// may be the end of the other, because an upload has no directory, and the operator's may not be
// the root of the imports.
func mayImport(path, file string) bool {
	if !strings.HasSuffix(path, "/"+file) && !strings.HasSuffix(file, "/"+path) {
		return false
	}
	_, err := fs.Stat(known, "known/"+path)
	return err != nil && !strings.HasPrefix(path, "google/protobuf/")
}
