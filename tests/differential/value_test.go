package differential

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// reader parses the Name=value fields of a request. The package documentation describes the syntax.
type reader struct {
	text  string
	at    int
	field string // the current field
	names *names
}

// fill sets the fields of the struct that p points to.
func (r *reader) fill(p reflect.Value) error {
	for {
		r.space()
		if r.at == len(r.text) || strings.IndexByte("];)}", r.text[r.at]) >= 0 {
			return nil
		}
		name, ok := r.until("=")
		if !ok {
			return r.errorf("want Field=value")
		}
		field := p.Elem().FieldByName(name)
		if !field.IsValid() {
			return r.errorf("%s has no field %s", p.Elem().Type().Name(), name)
		}
		r.field = name
		if err := r.value(field); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if name == "Topic" {
			r.fillID(p, field)
		}
	}
}

// fillID sets TopicID from the topic's name, so that the request works in every version.
func (r *reader) fillID(p, name reflect.Value) {
	id := p.Elem().FieldByName("TopicID")
	if name.Kind() == reflect.String && id.IsValid() && id.IsZero() {
		ref := "#" + strings.ReplaceAll(name.String(), r.names.tag, "%")
		id.Set(reflect.ValueOf(r.names.id(ref)))
	}
}

func (r *reader) value(v reflect.Value) error {
	if r.word("null") {
		switch v.Kind() {
		case reflect.Pointer, reflect.Slice:
			v.SetZero()
			return nil
		}
		return r.errorf("%s can't be null", v.Type())
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return r.value(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			b, err := r.bytes()
			v.SetBytes(b)
			return err
		}
		return r.slice(v)
	case reflect.Array:
		ref := r.token()
		if !strings.HasPrefix(ref, "#") {
			return r.errorf("want #topic or #number")
		}
		v.Set(reflect.ValueOf(r.names.id(ref)))
		return nil
	case reflect.String:
		s, err := r.string()
		v.SetString(s)
		return err
	case reflect.Struct:
		if !r.word("{") {
			return r.errorf("want {")
		}
		err := r.fill(v.Addr())
		if err == nil && !r.word("}") {
			err = r.errorf("want }")
		}
		return err
	}
	return r.scalar(v)
}

func (r *reader) scalar(v reflect.Value) error {
	text := r.token()
	if kind := kindOf(text); kind != 0 {
		value, err := r.names.wire(text)
		if err != nil {
			return err
		}
		text = value
	} else {
		r.names.literals[string(generatedKind(r.field))+text] = true
	}
	switch v.Kind() {
	case reflect.Bool:
		b, err := strconv.ParseBool(text)
		v.SetBool(b)
		return err
	case reflect.Float64:
		f, err := strconv.ParseFloat(text, 64)
		v.SetFloat(f)
		return err
	case reflect.Uint16, reflect.Uint32:
		n, err := strconv.ParseUint(text, 10, 32)
		v.SetUint(n)
		return err
	}
	n, err := r.names.integer(text)
	if err == nil && v.OverflowInt(n) {
		err = fmt.Errorf("%s overflows", text)
	}
	v.SetInt(n)
	return err
}

// generatedKind returns the kind of broker-generated value that a field holds, or 0.
func generatedKind(field string) byte {
	switch field {
	case "ProducerID", "ProducerIDFilters":
		return kindProducer
	case "SessionID":
		return kindSession
	}
	return 0
}

// kindOf returns the kind of a reference such as $P1 or $S1, or 0 for other text.
func kindOf(text string) byte {
	if len(text) > 2 && text[0] == '$' && (text[1] == kindProducer || text[1] == kindSession) {
		return text[1]
	}
	return 0
}

// integer parses a number, or a time such as now or now-1000.
func (n *names) integer(text string) (int64, error) {
	if d, ok := strings.CutPrefix(text, "now"); ok {
		var delta int64
		var err error
		if d != "" {
			delta, err = strconv.ParseInt(d, 10, 64)
		}
		return n.now.UnixMilli() + delta, err
	}
	return strconv.ParseInt(text, 0, 64)
}

// slice parses a list of scalars, [a b c], or of structs, [fields; fields].
func (r *reader) slice(v reflect.Value) error {
	if !r.word("[") {
		return r.errorf("want [")
	}
	v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	for !r.word("]") {
		if r.at == len(r.text) {
			return r.errorf("want ]")
		}
		e := reflect.New(v.Type().Elem())
		var err error
		at := r.at
		if e.Elem().Kind() == reflect.Struct {
			err = r.row(e.Elem())
			r.word(";")
		} else {
			err = r.value(e.Elem())
		}
		if err == nil && r.at == at {
			err = r.errorf("want an element or ]")
		}
		if err != nil {
			return err
		}
		v.Set(reflect.Append(v, e.Elem()))
	}
	return nil
}

func (r *reader) row(v reflect.Value) error {
	if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
	r.word("{}") // a row with only default values
	return r.fill(v.Addr())
}

func (r *reader) string() (string, error) {
	r.space()
	if strings.HasPrefix(r.text[r.at:], "rep(") {
		b, err := r.bytes()
		return string(b), err
	}
	if r.at < len(r.text) && r.text[r.at] == '"' {
		q, err := strconv.QuotedPrefix(r.text[r.at:])
		if err != nil {
			return "", r.errorf("%v", err)
		}
		r.at += len(q)
		s, _ := strconv.Unquote(q)
		return r.names.wire(s)
	}
	return r.names.wire(r.token())
}

// bytes parses byte expressions joined by +.
func (r *reader) bytes() ([]byte, error) {
	all := []byte{}
	for {
		piece, err := r.piece()
		if err != nil {
			return nil, err
		}
		all = append(all, piece...)
		if !r.word("+") {
			return all, nil
		}
	}
}

func (r *reader) piece() ([]byte, error) {
	r.space()
	name, arg, ok := r.call()
	if !ok {
		s, err := r.string()
		return []byte(s), err
	}
	arg, err := r.names.wire(arg)
	if err != nil {
		return nil, err
	}
	switch name {
	case "batch":
		return r.names.batch(arg)
	case "messages":
		return messageSet(arg)
	case "hex":
		return hex.DecodeString(strings.ReplaceAll(arg, " ", ""))
	case "rep":
		text, count, _ := strings.Cut(arg, ",")
		n, err := strconv.Atoi(count)
		return []byte(strings.Repeat(text, max(n, 0))), err
	case "sub":
		m := kmsg.NewConsumerMemberMetadata()
		m.Version = 1
		m.Topics = strings.Fields(arg)
		return m.AppendTo(nil), nil
	}
	return nil, r.errorf("no function %s", name)
}

// call parses name(arg). The argument ends at the first closing parenthesis.
func (r *reader) call() (name, arg string, ok bool) {
	rest := r.text[r.at:]
	open := strings.IndexFunc(rest, func(c rune) bool { return !unicode.IsLetter(c) })
	if open <= 0 || rest[open] != '(' {
		return "", "", false
	}
	end := strings.IndexByte(rest, ')')
	if end < 0 {
		return "", "", false
	}
	r.at += end + 1
	return rest[:open], rest[open+1 : end], true
}

func (r *reader) space() {
	for r.at < len(r.text) && r.text[r.at] == ' ' {
		r.at++
	}
}

// word consumes w if it comes next, and reports whether it did.
func (r *reader) word(w string) bool {
	r.space()
	rest, ok := strings.CutPrefix(r.text[r.at:], w)
	if !ok || w == "null" && rest != "" && strings.IndexByte(" ];", rest[0]) < 0 {
		return false
	}
	r.at += len(w)
	return true
}

// token consumes and returns the text up to the next space or closing delimiter.
func (r *reader) token() string {
	r.space()
	rest := r.text[r.at:]
	n := strings.IndexAny(rest, " ];)}")
	if n < 0 {
		n = len(rest)
	}
	r.at += n
	return rest[:n]
}

func (r *reader) until(mark string) (string, bool) {
	before, _, ok := strings.Cut(r.text[r.at:], mark)
	if ok {
		r.at += len(before) + len(mark)
	}
	return before, ok
}

func (r *reader) errorf(format string, args ...any) error {
	return fmt.Errorf("column %d of %q: %w", r.at, r.text, fmt.Errorf(format, args...))
}

// fillStruct parses the whole text into the struct that p points to.
func (r *reader) fillStruct(p any) error {
	if err := r.fill(reflect.ValueOf(p)); err != nil {
		return err
	}
	if r.at < len(r.text) {
		return r.errorf("unexpected trailing text")
	}
	return nil
}

// parseRequest returns the request that text describes.
func parseRequest(key int16, version int16, text string, n *names) (kmsg.Request, error) {
	req := kmsg.RequestForKey(key)
	if d, ok := req.(interface{ Default() }); ok {
		d.Default()
	}
	req.SetVersion(version)
	return req, (&reader{text: text, names: n}).fillStruct(req)
}
