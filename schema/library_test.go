package schema

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestFilesWorkAsPeopleSaveThem(t *testing.T) {
	forms := map[string]func(string) []byte{
		"BOM and CRLF": func(s string) []byte {
			return []byte("\ufeff" + strings.ReplaceAll(s, "\n", "\r\n"))
		},
		"CR":       func(s string) []byte { return []byte(strings.ReplaceAll(s, "\n", "\r")) },
		"comments": func(s string) []byte { return []byte("/* \"a\n*/ // b\n" + s + "// end") },
		"UTF-16": func(s string) []byte {
			return must(binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s))))
		},
	}
	for form, save := range forms {
		for name, c := range map[string]struct {
			data []byte
			want string
		}{"order.avsc": {avroOrder, avroText}, "shop/order.proto": {protoOrder, protoText}} {
			l := samples()
			file, err := l.Upload("", "pasted", save(string(sample("files/"+name))))
			if err != nil {
				t.Fatalf("%s, %s: %v", name, form, err)
			}
			s := must(l.Codec("", file.Types[0])).Show(t.Context(), c.data, 999)
			if s.Text != c.want {
				t.Errorf("%s, %s: %+v", name, form, s)
			}
		}
	}
}

func TestProtobufFiles(t *testing.T) {
	l := must(NewLibrary(Options{}))
	_, err := l.Upload("", "order.proto", sample("files/shop/order.proto"))
	if err == nil || !strings.Contains(err.Error(), "add the imported shop/address.proto first") {
		t.Errorf("a missing import: %v", err)
	}
	must(l.Upload("", "address.proto", sample("files/shop/address.proto")))
	for _, c := range []struct{ schema, message, data, want string }{
		{string(sample("files/shop/order.proto")), "shop.Order", string(protoOrder), protoText},
		{string(sample("order.desc")), "shop.Order", string(protoOrder), protoText},
		{`syntax = "proto3"; import "validate/validate.proto"; import "google/type/date.proto";
			message M { google.type.Date d = 1 [(validate.rules).message.required = true]; }`,
			"M", "\x0a\x02\x10\x05", `{"d": {"year": 0, "month": 5, "day": 0}}`},
		{`message M { required int32 a = 1 [default = 4]; optional group G = 2 { optional bool b = 1; }
			extensions 9; } extend M { optional string x = 9; }`,
			"M", "\x13\x08\x01\x14\x4a\x01y", `{"G": {"b": true}, "[x]": "y"}`},
		{`edition = "2023"; message M { M m = 1 [features.message_encoding = DELIMITED]; }`,
			"M", "\x0b\x0c", `{"m": {}}`},
	} {
		file, err := l.Upload("", "s", []byte(c.schema))
		if err != nil || file.Types[0] != "s#"+c.message {
			t.Fatalf("%s: %v, %v", c.schema, file.Types, err)
		}
		s := must(l.Codec("", "s#"+c.message)).Show(t.Context(), []byte(c.data), 999)
		if s.Text != c.want {
			t.Errorf("%s: %+v", c.schema, s)
		}
	}
}

func TestDirectoryIsReadAgainAfterAChange(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "schemas")
	l := must(NewLibrary(Options{Dir: dir}))
	if files := l.Files(""); len(files) != 1 || files[0].Problem == "" {
		t.Errorf("a missing directory: %+v", files)
	}
	os.Mkdir(dir, 0o700)
	record := `{"type":"record","name":"R","fields":[{"name":"a","type":"%s"}]}`
	for name, text := range map[string]string{
		"v1.avsc": fmt.Sprintf(record, "int"), "v2.avsc": fmt.Sprintf(record, "string"),
		"wrong.proto": "\nmessage {", "x.proto": `import "x.proto";`, "notes.txt": "x",
	} {
		os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
	}
	files := l.Files("")
	if len(files) != 4 || len(files[0].Types) != 1 || len(files[1].Types) != 1 ||
		!strings.HasPrefix(files[2].Problem, "wrong.proto:2:") ||
		files[3].Problem != "x.proto imports itself" {
		t.Errorf("files: %+v", files)
	}
}

func TestUploadsArePrivateAndBounded(t *testing.T) {
	l := must(NewLibrary(Options{}))
	for i := range maxUploads + 1 {
		must(l.Upload("ann", fmt.Sprint(i), []byte(`"int"`)))
	}
	l.Remove("bob", "1.avsc")
	l.Remove("ann", "2.avsc")
	for _, c := range []struct {
		owner, name string
		found       bool
	}{{"ann", "0", false}, {"ann", "1", true}, {"ann", "2", false}, {"bob", "1", false}} {
		if _, err := l.Codec(c.owner, c.name+".avsc"); (err == nil) != c.found {
			t.Errorf("%+v: %v", c, err)
		}
	}
	large := []byte(`"int"` + strings.Repeat(" ", MaxFileBytes-5))
	for _, name := range []string{"a", "b", "b"} {
		must(l.Upload("ann", name, large))
	}
	if _, err := l.Upload("ann", "c", append(large, ' ')); err == nil || len(l.Files("ann")) != 2 {
		t.Errorf("%v, %d files", err, len(l.Files("ann")))
	}
}
