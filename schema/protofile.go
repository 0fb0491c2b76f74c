package schema

import (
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

// known has the imports that neither a user nor a registry supplies. They are parsed on demand, so
// that they cost nothing at startup.
//
//go:embed known
var known embed.FS

// protoFile is a Protobuf file with its imports.
type protoFile struct {
	file  protoreflect.FileDescriptor
	types *dynamicpb.Types
}

// parseProto parses a file without resolving its names. protocompile's own linker would add a
// megabyte to the binary, mostly for custom options, which do not affect the encoding.
func parseProto(name, text string) (file *descriptorpb.FileDescriptorProto, err error) {
	defer catch(&err)
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(name, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	result, err := parser.ResultFromAST(tree, true, handler)
	if err != nil {
		return nil, err
	}
	file = result.FileDescriptorProto()
	interpretOptions(file.ProtoReflect())
	return file, nil
}

// catch turns a library's panic over a strange schema into an error.
func catch(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("invalid schema: %v", r)
	}
}

// interpretOptions sets the standard options with boolean or enum values, such as allow_alias and
// the features of editions, in all parts of a descriptor. It drops the other options.
func interpretOptions(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.Name() == "uninterpreted_option":
			list := v.List()
			for i := range list.Len() {
				setOption(m, list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption))
			}
			m.Clear(field)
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
	return &protoFile{linked, dynamicpb.NewTypes(&l.files)}, err
}

// link leaves out missing imports. Most of them declare only options, and the use of a missing type
// is still an error.
func (l *linker) link(
	source *descriptorpb.FileDescriptorProto,
) (protoreflect.FileDescriptor, error) {
	if file, seen := l.linked[source]; file != nil {
		return file, nil
	} else if seen {
		return nil, fmt.Errorf("%s imports itself", source.GetName())
	}
	l.linked[source] = nil
	file := proto.CloneOf(source)
	file.Dependency, file.PublicDependency, file.WeakDependency = nil, nil, nil
	file.Service, file.SourceCodeInfo = nil, nil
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

// messages returns the file's message types, including nested ones.
func (f *protoFile) messages() (all []protoType) {
	var add func(protoreflect.MessageDescriptors)
	add = func(list protoreflect.MessageDescriptors) {
		for i := range list.Len() {
			if m := list.Get(i); !m.IsMapEntry() {
				all = append(all, protoType{m, f.types})
				add(m.Messages())
			}
		}
	}
	add(f.file.Messages())
	return all
}

// indexed returns the message type that the payload of a frame selects, and the message.
func (f *protoFile) indexed(payload []byte) (protoType, []byte, error) {
	path, rest, err := splitIndexes(payload)
	if err != nil {
		return protoType{}, nil, err
	}
	t, list := protoType{types: f.types}, f.file.Messages()
	for _, index := range path {
		if index >= int64(list.Len()) {
			return protoType{}, nil, fmt.Errorf("there is no message with the indexes %v", path)
		}
		t.message = list.Get(int(index))
		list = t.message.Messages()
	}
	return t, rest, nil
}
