package schema

import (
	"cmp"
	"embed"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// known holds the imports that neither a user nor a registry supplies. They are parsed on demand,
// so that they cost nothing at startup.
//
//go:embed known
var known embed.FS

// parseProto parses a file without resolving its names. protocompile's own linker would add a
// megabyte to the binary, mostly for custom options, which do not affect the encoding.
func parseProto(name, text string) (file *descriptorpb.FileDescriptorProto, err error) {
	var first error // has the line, even if the parser panics while it recovers
	defer func() { err = cmp.Or(first, err) }()
	defer catch(&err)
	handler := reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		// Confluent's registry has written maps out with this option.
		if !strings.HasSuffix(err.Error(), "use map type instead") {
			first = cmp.Or[error](first, err)
		}
		return first
	}, nil))
	tree, err := parser.Parse(name, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	result, _ := parser.ResultFromAST(tree, true, handler)
	file = result.FileDescriptorProto()
	interpretOptions(file.ProtoReflect())
	return file, nil
}

// catch turns a library's panic on a malformed schema into an error.
func catch(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("invalid schema: %v", r)
	}
}

// interpretOptions sets the standard options with boolean or enum values, such as allow_alias and
// the features of editions, in all parts of a descriptor. It drops the other options, except that
// "map_entry = true" stays as it is for isMap: the linker would reject an entry with another name
// than protoc's, and the message indexes count an entry that is written out.
func interpretOptions(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.Name() == "uninterpreted_option":
			list := v.List()
			kept := 0
			for i := range list.Len() {
				option := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption)
				if option.Name[0].GetNamePart() != "map_entry" {
					setOption(m, option)
				} else if option.GetIdentifierValue() == "true" {
					list.Set(0, list.Get(i))
					kept = 1
				}
			}
			list.Truncate(kept)
		case field.IsList():
			for i := range v.List().Len() {
				interpretOptions(v.List().Get(i).Message())
			}
		default:
			interpretOptions(v.Message())
		}
		return true
	})
}

// isMap is like f.IsMap, but also recognizes map entries that a schema declares explicitly.
func isMap(f protoreflect.FieldDescriptor) bool {
	if !f.IsList() || f.Message() == nil {
		return f.IsMap()
	}
	options, _ := f.Message().Options().(*descriptorpb.MessageOptions)
	fields := f.Message().Fields()
	return len(options.GetUninterpretedOption()) > 0 && fields.Len() == 2 &&
		fields.Get(0).Message() == nil && !fields.Get(0).IsList() && !fields.Get(1).IsList()
}

func setOption(m protoreflect.Message, option *descriptorpb.UninterpretedOption) {
	value := option.GetIdentifierValue()
	for _, part := range option.Name {
		field := m.Descriptor().Fields().ByName(protoreflect.Name(part.GetNamePart()))
		switch {
		case part.GetIsExtension() || field == nil || field.IsList():
			return
		case field.Message() != nil:
			m = m.Mutable(field).Message()
		case field.Kind() == protoreflect.BoolKind:
			m.Set(field, protoreflect.ValueOfBool(value == "true"))
		case field.Enum() != nil:
			if v := field.Enum().Values().ByName(protoreflect.Name(value)); v != nil {
				m.Set(field, protoreflect.ValueOfEnum(v.Number()))
			}
		}
	}
}

// A linker resolves one file and its imports.
type linker struct {
	// find returns the file that an import names, or nil. The linker does not modify it.
	find    func(path string) *descriptorpb.FileDescriptorProto
	files   protoregistry.Files
	linked  map[*descriptorpb.FileDescriptorProto]protoreflect.FileDescriptor // nil: in progress
	missing []string
}

func linkProto(
	file *descriptorpb.FileDescriptorProto, find func(string) *descriptorpb.FileDescriptorProto,
) (_ *protoFile, err error) {
	defer catch(&err)
	l := linker{
		find: find, linked: map[*descriptorpb.FileDescriptorProto]protoreflect.FileDescriptor{},
	}
	linked, err := l.link(file)
	if err != nil && len(l.missing) > 0 {
		return nil, fmt.Errorf("add the imported %s first: %w", strings.Join(l.missing, ", "), err)
	}
	if err != nil {
		return nil, err
	}
	return newProtoFile(linked, dynamicpb.NewTypes(&l.files)), nil
}

// link leaves out missing imports. Most of them declare only options, and the use of a missing type
// is still an error.
func (l *linker) link(
	source *descriptorpb.FileDescriptorProto,
) (protoreflect.FileDescriptor, error) {
	known, seen := l.linked[source]
	if known != nil {
		return known, nil
	}
	if seen {
		return nil, fmt.Errorf("%s imports itself", source.GetName())
	}
	l.linked[source] = nil
	file := proto.CloneOf(source)
	file.Dependency = nil
	file.PublicDependency = nil
	file.WeakDependency = nil
	file.Service = nil
	file.SourceCodeInfo = nil
	file.Extension = slices.DeleteFunc(file.Extension, isOption)
	for i, path := range source.Dependency {
		imported, err := l.load(path)
		if err != nil {
			return nil, err
		}
		if imported == nil {
			l.missing = append(l.missing, path)
			continue
		}
		if slices.Contains(source.PublicDependency, int32(i)) {
			file.PublicDependency = append(file.PublicDependency, int32(len(file.Dependency)))
		}
		file.Dependency = append(file.Dependency, imported.Path())
	}
	linked, err := protodesc.NewFile(file, &l.files)
	if err == nil && file.GetSyntax() == "editions" {
		// Features apply only to fields whose kind is known, so the first pass resolves the kinds.
		linked, err = protodesc.NewFile(protodesc.ToFileDescriptorProto(linked), &l.files)
	}
	if err != nil {
		return nil, err
	}
	l.linked[source] = linked
	return linked, l.files.RegisterFile(linked)
}

func isOption(extension *descriptorpb.FieldDescriptorProto) bool {
	return strings.Contains(extension.GetExtendee(), "google.protobuf.")
}

func (l *linker) load(path string) (protoreflect.FileDescriptor, error) {
	if file, err := l.files.FindFileByPath(path); err == nil {
		return file, nil
	}
	if path == descriptorpb.File_google_protobuf_descriptor_proto.Path() {
		file := descriptorpb.File_google_protobuf_descriptor_proto
		return file, l.files.RegisterFile(file)
	}
	if source := l.find(path); source != nil {
		return l.link(source)
	}
	text, err := known.ReadFile("known/" + path)
	if err != nil {
		return nil, nil
	}
	source, err := parseProto(path, string(text))
	if err != nil {
		return nil, err
	}
	return l.link(source)
}
