package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/schema"
)

// The client properties of a schema registry, as Confluent's serializers name them.
const (
	registryKey     = "schema.registry.url"
	registryUserKey = "basic.auth.user.info"
)

// formatFlags choose how consume decodes keys and values.
type formatFlags struct {
	keys, values string
	schema.Options
}

func (f *formatFlags) define(fs *flag.FlagSet) {
	fs.StringVar(&f.keys, "key-format", schema.Auto, "decode keys as `FORMAT`")
	fs.StringVar(&f.values, "value-format", schema.Auto, "decode values as `FORMAT`")
	fs.StringVar(&f.Dir, "schema-dir", "", "find schemas and their imports below `DIR`")
	fs.StringVar(&f.RegistryURL, "registry", "",
		"the schema registry's `URL`; the default is the client property schema.registry.url")
}

// open adds the client's properties, or else the settings of the local console, to the flags.
func (f formatFlags) open(p *process, t *target) (d *recordDecoder, err error) {
	url := t.values[registryKey]
	userInfo := t.values[registryUserKey]
	if t.node != nil {
		cfg := t.node.Config
		f.Dir = cmp.Or(f.Dir, cfg.String("http.console.schema.dir"))
		if url == "" {
			url = cfg.String("http.console.schema.registry.url")
			userInfo = cfg.String("http.console.schema.registry.user.info")
		}
	}
	if f.RegistryURL == "" || f.RegistryURL == url { // a password goes only to its own registry
		f.RegistryURL = url
		f.RegistryUserInfo = userInfo
	}
	f.DecoderArg = decoderCommand
	d = &recordDecoder{notef: p.notef, failed: map[*[]byte]bool{}}
	d.library, err = schema.NewLibrary(f.Options)
	if err != nil {
		return nil, fmt.Errorf("the schema registry: %w", err)
	}
	for i, format := range []string{f.keys, f.values} {
		d.formats[i], err = d.find(format)
		if err != nil {
			d.close()
			return nil, err
		}
	}
	return d, nil
}

// A recordDecoder decodes keys and values as the console does.
type recordDecoder struct {
	library *schema.Library
	formats [2]string // of keys and of values
	notef   func(format string, args ...any)
	noted   []string
	next    int              // the first record of the current slice that is not decoded yet
	failed  map[*[]byte]bool // the places in that slice whose data could not be decoded
}

func (d *recordDecoder) close() { d.library.Close() }
func (d *recordDecoder) reset() {
	d.next = 0
	clear(d.failed)
}

// find returns the library's name for a format, or for a file with an optional #message.
func (d *recordDecoder) find(format string) (string, error) {
	if _, err := d.library.Codec("", format); err == nil {
		return cmp.Or(format, schema.Auto), nil
	}
	name, message, _ := strings.Cut(format, "#")
	files := d.library.Files("")
	i := slices.IndexFunc(files, func(f schema.File) bool { return f.Name == name })
	if i < 0 {
		file, err := d.upload(name)
		if errors.Is(err, os.ErrNotExist) {
			return "", fmt.Errorf("%q is neither a format nor a schema file; see --help", name)
		}
		if err != nil {
			return "", fmt.Errorf("schema %s: %w", name, err)
		}
		files = []schema.File{file}
		i = 0
	}
	types := slices.DeleteFunc(slices.Clone(files[i].Types), func(t string) bool {
		return message != "" && !strings.HasSuffix(t, "#"+message) &&
			!strings.HasSuffix(t, "."+message)
	})
	if files[i].Problem != "" && len(types) == 0 {
		return "", fmt.Errorf("schema %s: %s", name, files[i].Problem)
	}
	if len(types) != 1 {
		return "", fmt.Errorf("choose one message of %s: %s", name, prose.Abridge(files[i].Types))
	}
	return types[0], nil
}

func (d *recordDecoder) upload(name string) (schema.File, error) {
	f, err := os.Open(name)
	if err != nil {
		return schema.File{}, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, schema.MaxFileBytes+1))
	if err != nil {
		return schema.File{}, err
	}
	return d.library.Upload("", filepath.Base(name), data)
}

// Limits of one call of the library, whose parts share a time limit, and of one decoded text.
const (
	decodeParts  = 200
	decodeBytes  = 256 << 10
	decodedBytes = 16 << 20
)

func isText(data []byte) bool { return bytes.IndexByte(data, 0) < 0 && utf8.Valid(data) }

// decode makes sure that records[i] is decoded. It decodes some of the following ones with it. It
// fails only if ctx has ended.
func (d *recordDecoder) decode(
	ctx context.Context, records []recordline.Record, i int, withKeys bool,
) error {
	if i < d.next {
		return nil
	}
	var parts []schema.Part
	var places []*[]byte
	var codecs [2]*schema.Codec
	size := 0
	d.next = i
	add := func(r *recordline.Record, which int, data []byte, place *[]byte) {
		// A header can name the schema of data that looks like text.
		if data == nil || d.formats[which] == schema.Auto && recordline.IsText(data) &&
			(len(r.Headers) == 0 || !d.library.HasRegistry()) {
			return
		}
		if codecs[which] == nil {
			var err error
			codecs[which], err = d.library.Codec("", d.formats[which])
			if err != nil {
				d.note(err.Error() + ".") // the file has changed
				d.failed[place] = true
				return
			}
		}
		size += len(data)
		places = append(places, place)
		parts = append(parts, schema.Part{
			Codec: codecs[which], Data: data, Limit: decodedBytes, Headers: r.Headers,
			Role: [2]string{"key", "value"}[which],
		})
	}
	for ; d.next < len(records) && len(parts) < decodeParts && size < decodeBytes; d.next++ {
		r := &records[d.next]
		add(r, 1, r.Value, &r.DecodedValue)
		if withKeys {
			add(r, 0, r.Key, &r.DecodedKey)
		}
	}
	for j, shown := range schema.ShowAll(ctx, parts) {
		if err := ctx.Err(); err != nil {
			return err
		}
		*places[j] = d.asJSON(parts[j], shown)
		if shown.Problem != "" || shown.Cut {
			d.failed[places[j]] = true
		}
	}
	return nil
}

// hasFailed reports whether the key or the value of a record in the current slice is not decoded.
func (d *recordDecoder) hasFailed(r *recordline.Record, part string) bool {
	return part == "key" && d.failed[&r.DecodedKey] || part == "value" && d.failed[&r.DecodedValue]
}

// consoleSettings names this command's options in the library's advice.
var consoleSettings = strings.NewReplacer(
	"set http.console.schema.registry.url", "pass --registry",
	"http.console.schema.registry.user.info", "the client property "+registryUserKey)

// asJSON returns the decoded form of a part, or nil if its bytes should be printed.
func (d *recordDecoder) asJSON(part schema.Part, s schema.Shown) []byte {
	format := d.formats[slices.Index([]string{"key", "value"}, part.Role)]
	var text bytes.Buffer
	switch {
	case s.Problem != "":
		d.note(fmt.Sprintf("A %s is not decoded: %s.", part.Role,
			consoleSettings.Replace(s.Problem)))
	case s.Cut:
		d.note(fmt.Sprintf("A %s is not decoded, because its text is too long.", part.Role))
	case s.Text == string(part.Data):
	case s.Structured() || s.Format == schema.Number:
		if format == schema.Auto && s.Schema == "" && s.Format == schema.Protobuf {
			d.note(fmt.Sprintf("A %s seems to be Protobuf, and is shown with field numbers. "+
				"--%s-format names its schema, and --raw prints its bytes.", part.Role, part.Role))
		}
		if json.Compact(&text, []byte(s.Text)) == nil {
			return text.Bytes()
		}
	case format != schema.Auto:
		quoted, _ := json.Marshal(s.Text)
		return quoted
	}
	return nil
}

// note prints the first few different notes.
func (d *recordDecoder) note(text string) {
	if len(d.noted) < 5 && !slices.Contains(d.noted, text) {
		d.noted = append(d.noted, text)
		d.notef("%s", text)
	}
}
