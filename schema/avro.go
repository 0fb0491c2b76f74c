package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/avro"
)

// maxAvroFields bounds the memory of a recursive record, which is charged only after its fields.
const maxAvroFields = 2000

// avroType is an Avro schema.
type avroType struct {
	writer *avro.Schema
	fields map[string][]string // of each record, by its full name

	mu      sync.Mutex   // serializes decodes, because the schema's callbacks share the budget
	metered *avro.Schema // decodes records to objects, and charges the budget
	budget  budget
}

// parseAvro parses a schema, which may use the named types in cache and adds its own.
func parseAvro(cache *avro.SchemaCache, text string) (*avroType, error) {
	if err := checkJSON([]byte(text)); err != nil {
		return nil, err
	}
	names := avro.WithLaxNames(nil)
	plain, err := cache.Parse(text, names)
	if err != nil {
		return nil, err
	}
	t, root := &avroType{fields: map[string][]string{}}, plain.Root()
	if err := t.index(root); err != nil {
		return nil, err
	}
	t.writer, err = root.Schema(names, avro.CustomType{AvroType: "bytes", Encode: encodeBytes},
		avro.CustomType{AvroType: "fixed", Encode: encodeBytes})
	if err != nil {
		return nil, err
	}
	t.metered, err = root.Schema(names,
		avro.CustomType{AvroType: "error", Decode: t.record},
		avro.CustomType{AvroType: "record", Decode: t.record},
		avro.CustomType{AvroType: "array", Decode: t.collection},
		avro.CustomType{AvroType: "map", Decode: t.collection})
	return t, err
}

// index notes the order of the fields, which the decoder's maps lose.
func (t *avroType) index(node *avro.SchemaNode) error {
	if node == nil {
		return nil
	} else if len(node.Fields) > maxAvroFields {
		return fmt.Errorf("the record %s has more than %d fields", node.Name, maxAvroFields)
	}
	name := node.Name
	if node.Namespace != "" && !strings.Contains(name, ".") {
		name = node.Namespace + "." + name
	}
	err := cmp.Or(t.index(node.Items), t.index(node.Values))
	for i := range node.Branches {
		err = cmp.Or(err, t.index(&node.Branches[i]))
	}
	for i := range node.Fields {
		t.fields[name] = append(t.fields[name], node.Fields[i].Name)
		err = cmp.Or(err, t.index(&node.Fields[i].Type))
	}
	return err
}

func (t *avroType) record(v any, node *avro.SchemaNode) (any, error) {
	values, _ := v.(map[string]any)
	names := t.fields[node.Name]
	if len(names) != len(values) {
		names = slices.Sorted(maps.Keys(values))
	}
	members := make(object, len(names))
	for i, name := range names {
		members[i] = member{name, values[name]}
	}
	return members, t.budget.spend(nodeCost * (1 + len(members)))
}

func (t *avroType) collection(v any, _ *avro.SchemaNode) (any, error) {
	items, _ := v.([]any)
	entries, _ := v.(map[string]any)
	return v, t.budget.spend(nodeCost * (1 + len(items) + len(entries)))
}

func (t *avroType) format() string { return Avro }

func (t *avroType) decode(data []byte) (tree any, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.budget = budgetFor(data)
	rest, err := t.metered.Decode(data, &tree)
	switch {
	case t.budget < 0:
		return nil, errExpands
	case err == nil && len(rest) > 0:
		return nil, fmt.Errorf("%d of %d bytes are left over", len(rest), len(data))
	}
	return tree, err
}

// encode takes what decode shows, and unions that name their branch.
func (t *avroType) encode(text string) ([]byte, error) {
	var v any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	data, err := t.writer.Encode(v)
	if err != nil {
		return nil, err
	}
	written, err := t.decode(data)
	if err != nil {
		return nil, err
	}
	return data, unknownField(v, written)
}

// unknownField reports a member of the typed JSON that was not written, because the encoder ignores
// a misspelled field that has a default.
func unknownField(typed, written any) (err error) {
	switch w := written.(type) {
	case []any:
		items, _ := typed.([]any)
		for i := range min(len(items), len(w)) {
			err = cmp.Or(err, unknownField(items[i], w[i]))
		}
	case map[string]any:
		entries, _ := typed.(map[string]any)
		for key, entry := range entries {
			err = cmp.Or(err, unknownField(entry, w[key]))
		}
	case object:
		members, _ := typed.(map[string]any)
		for name, value := range members {
			i := slices.IndexFunc(w, func(m member) bool { return m.name == name })
			if i >= 0 {
				err = cmp.Or(err, unknownField(value, w[i].value))
			} else if _, branch := value.(map[string]any); branch && len(members) == 1 {
				err = cmp.Or(err, unknownField(value, w))
			} else {
				return fmt.Errorf("the schema has no field %q", name)
			}
		}
	}
	return err
}

// encodeBytes is the inverse of avroScalar for bytes and fixed.
func encodeBytes(v any, node *avro.SchemaNode) (any, error) {
	if n, ok := v.(json.Number); ok && node.LogicalType == "decimal" {
		return encodeDecimal(n, node)
	}
	text, ok := v.(string)
	if !ok || node.LogicalType == "uuid" {
		return nil, avro.ErrSkipCustomType
	}
	data := []byte{}
	for _, r := range text {
		if r > 0xff {
			return nil, fmt.Errorf(`bytes are written as \u0000 to \u00ff, not as %q`, r)
		}
		data = append(data, byte(r))
	}
	return data, nil
}

// encodeDecimal returns the unscaled value in two's complement.
func encodeDecimal(n json.Number, node *avro.SchemaNode) ([]byte, error) {
	whole, fraction, _ := strings.Cut(string(n), ".")
	fraction = strings.TrimRight(fraction, "0")
	unfit := fmt.Errorf("%.40s is not a decimal with %d digits, %d of them after the point",
		n, node.Precision, node.Scale)
	if len(fraction) > node.Scale || max(len(n), node.Scale, node.Size) > 1000 {
		return nil, unfit
	}
	fraction += strings.Repeat("0", node.Scale-len(fraction))
	v, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok || len(strings.TrimPrefix(v.String(), "-")) > node.Precision {
		return nil, unfit
	}
	size := max(node.Size, v.BitLen()/8+1)
	if v.Sign() < 0 {
		v.Add(v, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	return v.FillBytes(make([]byte, size)), nil
}

// avroScalar converts bytes and the values of logical types for appendJSON.
func avroScalar(value any) any {
	switch v := value.(type) {
	case []byte: // a character for each byte, as in Avro's JSON encoding
		runes := make([]rune, len(v))
		for i, b := range v {
			runes[i] = rune(b)
		}
		return string(runes)
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case *big.Rat:
		digits, _ := v.FloatPrec()
		return literal(v.FloatString(digits))
	case [16]byte:
		return uuid.UUID(v).String()
	}
	return fmt.Sprint(value)
}
