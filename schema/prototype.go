package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoFile is a Protobuf file with its imports. It finds the type of a message.
type protoFile struct {
	file     protoreflect.FileDescriptor
	types    *dynamicpb.Types
	messages []protoreflect.MessageDescriptor // of the file, each before those nested in it
}

func newProtoFile(file protoreflect.FileDescriptor, types *dynamicpb.Types) *protoFile {
	f := &protoFile{file: file, types: types}
	var add func(protoreflect.MessageDescriptors)
	add = func(list protoreflect.MessageDescriptors) {
		for _, m := range declared(list, false) {
			f.messages = append(f.messages, m)
			add(m.Messages())
		}
	}
	add(file.Messages())
	return f
}

// declared returns the messages of a list. The entries of maps are not in the schema's text.
func declared(
	list protoreflect.MessageDescriptors, withEntries bool,
) (all []protoreflect.MessageDescriptor) {
	for i := range list.Len() {
		if m := list.Get(i); withEntries || !m.IsMapEntry() {
			all = append(all, m)
		}
	}
	return all
}

func (f *protoFile) byName(name string) protoreflect.MessageDescriptor {
	for _, m := range f.messages {
		if string(m.FullName()) == name {
			return m
		}
	}
	return nil
}

// byShortName returns the types that Apicurio may mean by a name, the outermost first.
func (f *protoFile) byShortName(name string) (found []protoreflect.MessageDescriptor) {
	for _, m := range f.messages {
		if string(m.Name()) == name || string(m.FullName()) == name {
			found = append(found, m)
		}
	}
	slices.SortStableFunc(found, func(a, b protoreflect.MessageDescriptor) int {
		return strings.Count(string(a.FullName()), ".") - strings.Count(string(b.FullName()), ".")
	})
	return found
}

// byIndexes returns the types that a path of message indexes may mean. Confluent's serializer for
// Java counts the messages in the schema's text, while its serializer for Python also counts map
// entries.
func (f *protoFile) byIndexes(path []int64) (found []protoreflect.MessageDescriptor, err error) {
	for _, withEntries := range []bool{false, true} {
		var m protoreflect.MessageDescriptor
		list := f.file.Messages()
		for _, index := range path {
			all := declared(list, withEntries)
			m = nil
			if index >= int64(len(all)) {
				break
			}
			m = all[index]
			list = all[index].Messages()
		}
		if m != nil && !m.IsMapEntry() && !slices.Contains(found, m) {
			found = append(found, m)
		}
	}
	if found == nil {
		return nil, fmt.Errorf("there is no message with the indexes %v", path)
	}
	return found, nil
}

// appendIndexes appends the path to m, as Java counts it.
func appendIndexes(dst []byte, m protoreflect.MessageDescriptor) []byte {
	var path []int64
	for ok := true; ok; m, ok = m.Parent().(protoreflect.MessageDescriptor) {
		parent := m.Parent().(interface {
			Messages() protoreflect.MessageDescriptors
		})
		path = append(path, int64(slices.Index(declared(parent.Messages(), false), m)))
	}
	if slices.Equal(path, []int64{0}) {
		return append(dst, 0)
	}
	dst = binary.AppendVarint(dst, int64(len(path)))
	for _, index := range slices.Backward(path) {
		dst = binary.AppendVarint(dst, index)
	}
	return dst
}

// byContent returns the type that a tree is encoded as: that of its member @type, or else the
// first that has all its members.
func (f *protoFile) byContent(tree any) (protoreflect.MessageDescriptor, any, error) {
	if len(f.messages) == 0 {
		return nil, nil, errors.New("the schema has no message")
	}
	members, _ := tree.(object)
	if m := f.byName(get[string](members, "@type")); m != nil {
		return m, withoutType(members), nil
	}
	for _, t := range f.messages {
		lacks := func(m member) bool {
			return protoEncoder{f.types}.find(t, m.name) == nil && !isUnknown(m)
		}
		if !slices.ContainsFunc(members, lacks) {
			return t, tree, nil
		}
	}
	return f.messages[0], tree, nil
}

// decode returns the first of the types that knows all the fields of data, or else the first.
func (f *protoFile) decode(
	types []protoreflect.MessageDescriptor, data []byte,
) (t protoreflect.MessageDescriptor, tree any, err error) {
	for i, candidate := range types {
		d := protoDecoder{types: f.types, budget: budgetFor(len(data))}
		v, failed := d.message(candidate, data, 0)
		if failed == nil && d.unknown == 0 {
			return candidate, v, nil
		}
		if i == 0 {
			t = candidate
			tree = v
			err = failed
		}
	}
	return t, tree, err
}

// label adds the member @type to a tree that would otherwise be encoded as another type.
func (f *protoFile) label(t protoreflect.MessageDescriptor, tree any) any {
	members, ok := tree.(object)
	if guess, _, _ := f.byContent(tree); !ok || guess == t {
		return tree
	}
	return append(object{{"@type", string(t.FullName())}}, members...)
}
