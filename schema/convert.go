package schema

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// run does a job.
func (c *compiled) run(j job) (o outcome) {
	var err error
	defer func() { o.Problem = problem(err) }()
	defer catch(&err)
	if c.Problem != "" && j.Message == "" { // a part of a descriptor set may work
		return o
	}
	if j.Encode {
		o.Data, err = c.encode(j)
		return o
	}
	var tree any
	o.Format = Protobuf
	switch {
	case c.avro != nil:
		o.Format = Avro
		tree, err = c.decodeAvro(j)
	case c.protos != nil:
		o.Message, tree, err = c.decodeProto(j)
	default:
		d := protoDecoder{budget: budgetFor(len(j.Data))}
		tree, err = d.numbered(j.Data, 0)
	}
	if err == nil {
		o.Data = appendJSON(nil, tree, j.Limit)
	}
	return o
}

// isRaw reports whether the payload is the bytes alone, without their length. Confluent's
// serializers write the schema "bytes" in this way.
func (c *compiled) isRaw(f framing) bool { return f != unframed && c.avro.kind == "bytes" }

func (c *compiled) decodeAvro(j job) (any, error) {
	if c.isRaw(j.Framing) {
		return c.avro.showBytes(j.Data), nil
	}
	tree, err := decodeAvro(c.avro, j.Data)
	if err == nil || j.Framing != unframed {
		return tree, err
	}
	if payload, ok := singleObject(j.Data); ok {
		if tree, err := decodeAvro(c.avro, payload); err == nil {
			return tree, nil
		}
	} else if _, payload, ok := splitFrame(j.Data); ok {
		if tree, err := c.decodeAvro(job{Data: payload, Framing: inPayload}); err == nil {
			return tree, nil
		}
	}
	return nil, err
}

// named returns the message that the user has chosen.
func (c *compiled) named(name string) (*protoFile, []protoreflect.MessageDescriptor, error) {
	for _, f := range c.protos {
		if m := f.byName(name); m != nil {
			return f, []protoreflect.MessageDescriptor{m}, nil
		}
	}
	return nil, nil, errors.New("the schema has no such message")
}

// selected returns the types that the frame or header of a job may mean, and the message.
func (c *compiled) selected(j job) (_ []protoreflect.MessageDescriptor, data []byte, err error) {
	f := c.protos[0]
	indexes := j.Data
	if name, rest, ok := splitTypeName(j.Data); ok && len(j.Indexes) == 0 {
		if types := f.byShortName(name); types != nil {
			return types, rest, nil
		}
	}
	if j.Framing == inHeader {
		indexes = append(slices.Clip(j.Indexes), 0) // no indexes mean the first message
	}
	path, data, err := splitIndexes(indexes)
	if err != nil {
		return nil, nil, err
	}
	if j.Framing == inHeader {
		data = j.Data
	}
	types, err := f.byIndexes(path)
	return types, data, err
}

func (c *compiled) decodeProto(j job) (message string, tree any, err error) {
	if j.Framing == unframed {
		f, types, err := c.named(j.Message)
		if err == nil {
			_, tree, err = f.decode(types, unframe(j.Data))
		}
		return "", tree, err
	}
	types, data, err := c.selected(j)
	if err != nil {
		return "", nil, err
	}
	t, tree, err := c.protos[0].decode(types, data)
	message, _ = printable([]byte(t.FullName()), maxProblem)
	return message, c.protos[0].label(t, tree), err
}

func (c *compiled) encode(j job) ([]byte, error) {
	tree, err := parseJSON(string(j.Data))
	switch {
	case err != nil:
		return nil, err
	case c.avro == nil:
		return c.encodeProto(j, tree)
	case !c.isRaw(j.Framing):
		return encodeAvro(c.avro, tree)
	}
	if data, ok := c.avro.readBytes(tree); ok {
		return data, nil
	}
	return nil, mismatch{tree, c.avro.describe()}
}

func (c *compiled) encodeProto(j job, tree any) (data []byte, err error) {
	if j.Framing == unframed {
		f, types, err := c.named(j.Message)
		if err != nil {
			return nil, err
		}
		return protoEncoder{f.types}.message(types[0], tree, 0)
	}
	f := c.protos[0]
	t, tree, err := f.byContent(tree)
	if err != nil {
		return nil, err
	}
	if j.Framing == inPayload {
		data = appendIndexes(nil, t)
	} else if len(j.Indexes) == 0 { // the header is Apicurio's
		data = appendTypeName(nil, string(t.Name()))
	} else if types, _, err := c.selected(j); err != nil {
		return nil, err
	} else if !slices.Contains(types, t) {
		t = types[0] // the header decides
	}
	message, err := protoEncoder{f.types}.message(t, tree, 0)
	return append(data, message...), err
}
