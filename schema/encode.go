package schema

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"oncelog/protocol"
)

// Encode converts what a person typed. The result is never nil. Schemas take JSON, and a number
// gets 8 bytes. The choice Registry uses the latest schema of the subject.
func (c *Codec) Encode(ctx context.Context, text, subject string) ([]byte, error) {
	return c.EncodePart(ctx, text, subject, "", nil)
}

// EncodePart is like Encode for the "key" or "value" of a record with the given headers. If one of
// them names a schema, the choice Registry uses that, and writes no schema id.
func (c *Codec) EncodePart(
	ctx context.Context, text, subject, role string, headers []protocol.Header,
) (data []byte, err error) {
	j := job{Encode: true, Data: []byte(text), Message: c.message}
	switch {
	case c.file != nil:
		data, err = c.encodeWith(ctx, c.file, j)
	case c.choice == Registry:
		data, err = c.encodeRegistered(ctx, j, subject, role, headers)
	default:
		data, err = c.encodePlain(text)
	}
	if err != nil {
		return nil, errors.New(problem(err))
	}
	return append([]byte{}, data...), nil
}

func (c *Codec) encodePlain(text string) ([]byte, error) {
	switch c.choice {
	case JSON:
		return []byte(text), checkJSON([]byte(text))
	case Hex:
		digits := strings.NewReplacer("0x", "", "0X", "", ":", "", ",", "").Replace(text)
		data, err := hex.DecodeString(strings.Join(strings.Fields(digits), ""))
		if err != nil {
			return nil, errors.New("not hex: write two digits for each byte, such as 00 ff 1a")
		}
		return data, nil
	case Number:
		n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return nil, errors.New("not a whole number of 64 bits")
		}
		return binary.BigEndian.AppendUint64(nil, uint64(n)), nil
	case Protobuf:
		return nil, errors.New("writing Protobuf needs a schema; choose one, or hex")
	}
	return []byte(text), nil
}

func (c *Codec) encodeRegistered(
	ctx context.Context, j job, subject, role string, headers []protocol.Header,
) ([]byte, error) {
	if c.registry == nil {
		return nil, errNoRegistry
	}
	if id, indexes, ok := headerID(role, headers); ok {
		b, err := c.lookup(ctx, id)
		if err != nil {
			return nil, err
		}
		j.Framing = inHeader
		j.Indexes = indexes
		return c.encodeWith(ctx, b, j)
	}
	id, b, err := c.registry.latest(ctx, subject)
	if err != nil {
		return nil, fmt.Errorf("subject %s: %w", subject, err)
	}
	j.Framing = inPayload
	data, err := c.encodeWith(ctx, b, j)
	return append(appendFrame(nil, id), data...), err
}

func (c *Codec) encodeWith(ctx context.Context, b *bundle, j job) (data []byte, err error) {
	if b.documents[0].Kind == jsonKind {
		return j.Data, checkJSON(j.Data)
	}
	c.pool.run(ctx, c.pool.allow(), b, []job{j}, func(_ int, o outcome, failed error) {
		data = o.Data
		err = failed
		if o.Problem != "" {
			err = errors.New(o.Problem)
		}
	})
	return data, err
}
