package tools

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/java"
	"oncelog/internal/kclient"
)

// formatter turns records into lines, as Kafka's DefaultMessageFormatter does.
type formatter struct {
	timestamp, partition, offset, delivery, epoch, headers, key, value bool

	separator, lineSeparator, headersSeparator, null string

	keyType, valueType, headerType deserializer
}

// deserializer is the type in the name of one of Kafka's deserializers, such as "Long".
type deserializer string

// formatter returns the formatter that the command line describes.
func (c *command) formatter() (*formatter, error) {
	p := c.properties("formatter-config", "formatter-property")
	c.override(p, "key.deserializer", "key-deserializer")
	c.override(p, "value.deserializer", "value-deserializer")
	c.override(p, "formatter", "formatter")
	p.Choice("formatter", "org.apache.kafka.tools.consumer.DefaultMessageFormatter",
		"kafka.tools.DefaultMessageFormatter")
	return newFormatter(p), c.finish(p)
}

func newFormatter(p *kclient.Properties) *formatter {
	deserializerOf := func(key string) deserializer {
		class := p.Text(key, "String")
		name := strings.TrimPrefix(class, "org.apache.kafka.common.serialization.")
		name = strings.TrimSuffix(name, "Deserializer")
		known := []string{
			"String", "ByteArray", "UUID", "Short", "Integer", "Long", "Float", "Double",
		}
		if !slices.Contains(known, name) {
			p.Failf("%s=%s is not supported; use Kafka's deserializer for one of %s",
				key, class, strings.Join(known, ", "))
		}
		return deserializer(name)
	}
	return &formatter{
		timestamp:        p.Flag("print.timestamp", false),
		partition:        p.Flag("print.partition", false),
		offset:           p.Flag("print.offset", false),
		delivery:         p.Flag("print.delivery", false),
		epoch:            p.Flag("print.epoch", false),
		headers:          p.Flag("print.headers", false),
		key:              p.Flag("print.key", false),
		value:            p.Flag("print.value", true),
		separator:        p.Text("key.separator", "\t"),
		lineSeparator:    p.Text("line.separator", "\n"),
		headersSeparator: p.Text("headers.separator", ","),
		null:             p.Text("null.literal", "null"),
		keyType:          deserializerOf("key.deserializer"),
		valueType:        deserializerOf("value.deserializer"),
		headerType:       deserializerOf("headers.deserializer"),
	}
}

func (d deserializer) append(dst, data []byte) ([]byte, error) {
	be := binary.BigEndian
	switch {
	case d == "String" || d == "ByteArray" || d == "UUID":
		return append(dst, data...), nil
	case d == "Short" && len(data) == 2:
		return fmt.Append(dst, int16(be.Uint16(data))), nil
	case d == "Integer" && len(data) == 4:
		return fmt.Append(dst, int32(be.Uint32(data))), nil
	case d == "Long" && len(data) == 8:
		return fmt.Append(dst, int64(be.Uint64(data))), nil
	case d == "Float" && len(data) == 4:
		f := math.Float32frombits(be.Uint32(data))
		return append(dst, java.FormatFloat(float64(f), 32)...), nil
	case d == "Double" && len(data) == 8:
		return append(dst, java.FormatFloat(math.Float64frombits(be.Uint64(data)), 64)...), nil
	}
	return dst, fmt.Errorf("%sDeserializer cannot read %d bytes", d, len(data))
}

// format returns the line for a record. It reuses the memory of buf.
func (f *formatter) format(buf []byte, r *kgo.Record) (line []byte, err error) {
	line = buf[:0]
	number := func(wanted bool, label string, n int64) {
		if wanted {
			line = append(strconv.AppendInt(append(line, label...), n, 10), f.separator...)
		}
	}
	field := func(d deserializer, data []byte, separator string) {
		if data == nil {
			line = append(line, f.null...)
		} else if err == nil {
			line, err = d.append(line, data)
		}
		line = append(line, separator...)
	}
	number(f.timestamp && r.Attrs.TimestampType() != 1, "CreateTime:", r.Timestamp.UnixMilli())
	number(f.timestamp && r.Attrs.TimestampType() == 1, "LogAppendTime:", r.Timestamp.UnixMilli())
	number(f.partition, "Partition:", int64(r.Partition))
	number(f.offset, "Offset:", r.Offset)
	if f.delivery && r.DeliveryCount() == 0 { // outside a share group
		line = append(line, "Delivery:NOT_PRESENT"+f.separator...)
	} else if f.delivery {
		number(true, "Delivery:", int64(r.DeliveryCount()))
	}
	number(f.epoch, "Epoch:", int64(r.LeaderEpoch))
	if f.headers {
		if len(r.Headers) == 0 {
			line = append(line, "NO_HEADERS"...)
		}
		for i, header := range r.Headers {
			if i > 0 {
				line = append(line, f.headersSeparator...)
			}
			line = append(append(line, header.Key...), ':')
			field(f.headerType, header.Value, "")
		}
		line = append(line, f.separator...)
	}
	if f.key {
		field(f.keyType, r.Key, f.separator)
	}
	if f.value {
		field(f.valueType, r.Value, f.separator)
	} else if len(line) == 0 {
		return line, err
	}
	return append(line[:len(line)-len(f.separator)], f.lineSeparator...), err
}
