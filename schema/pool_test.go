package schema

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case "decoder":
		ServeDecoder(os.Stdin, os.Stdout)
	case "hanging-decoder":
		io.Copy(io.Discard, os.Stdin)
	case "crashing-decoder":
		panic("crash")
	default:
		goleak.VerifyTestMain(m)
	}
}

// isolated returns a library whose time limits a busy machine does not reach.
func isolated(t testing.TB, o Options) *Library {
	if o.DecoderArg == "" {
		o.DecoderArg = "decoder"
	}
	l := must(NewLibrary(o))
	l.pool.step = time.Minute
	l.pool.page = 2 * time.Minute
	l.pool.wait = 2 * time.Minute
	l.pool.memory = func() uint64 { return minMemory }
	t.Cleanup(l.Close)
	return l
}

// greedyFile takes gigabytes to link, because each field's full name repeats the message's.
func greedyFile() *descriptorpb.FileDescriptorProto {
	var fields strings.Builder
	for i := range 6000 {
		fmt.Fprintf(&fields, "bool f%d=%d;", i, i+1)
	}
	file := must(parseProto("m.proto", `syntax = "proto3"; message M {`+fields.String()+"}"))
	file.MessageType[0].Name = new(strings.Repeat("M", 500_000))
	return file
}

func TestSchemaPastTheMemoryLimitHarmsNoOther(t *testing.T) {
	dir := t.TempDir()
	file := greedyFile()
	set := must(proto.Marshal(&descriptorpb.FileDescriptorSet{
		File: []*descriptorpb.FileDescriptorProto{file},
	}))
	for name, text := range map[string]string{"a.desc": string(set), "b.avsc": `"int"`} {
		os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
	}
	l := isolated(t, Options{Dir: dir})
	const want = "decoding needs more than 64 MiB of memory"
	if _, err := l.Upload("", "s", set); fmt.Sprint(err) != want {
		t.Errorf("upload: %v", err)
	}
	if files := l.Files(""); len(files) != 2 || files[0].Problem != want || files[1].Problem != "" {
		t.Errorf("directory: %+v", files)
	}
	registered := holding(t, Options{}, protoKind,
		base64.StdEncoding.EncodeToString(must(proto.Marshal(file))))
	registered.pool = l.pool
	good := Part{Codec: must(l.Codec("", "b.avsc")), Data: []byte{2}, Limit: 9}
	bad := Part{Codec: registered, Data: unhex("000000000100"), Limit: 9}
	for range 2 {
		shown := ShowAll(t.Context(), []Part{bad, good, bad})
		if shown[1].Text != "1" || shown[2].Problem != "schema id 1: "+want {
			t.Errorf("page: %+v", shown)
		}
	}
	var ended dto.Metric
	l.pool.ended.WithLabelValues("memory").Write(&ended)
	if n := ended.Counter.GetValue(); n != 3 {
		t.Errorf("%v decoders have ended, want one for each source", n)
	}
}

func TestDecoderThatHangsOrCrashesGivesAReason(t *testing.T) {
	for mode, want := range map[string]string{
		"hanging-decoder": errBusy.Error(), "crashing-decoder": "failed (exit status 2)",
	} {
		l := isolated(t, Options{DecoderArg: mode})
		if mode == "hanging-decoder" {
			l.pool.wait = 10 * time.Millisecond
		}
		if _, err := l.Upload("", "s", []byte(`"int"`)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

// protoOf returns an ordinary schema with so many messages.
func protoOf(messages int) []byte {
	text := []byte(`syntax = "proto3";`)
	for i := range messages {
		text = fmt.Appendf(text, "\nmessage M%d { string id = 1; int64 amount = 2; "+
			"repeated string tags = 3; M%d other = 4; }", i, i/2)
	}
	return text
}

func TestSchemaPastTheProcessorTimeIsRefused(t *testing.T) {
	l := isolated(t, Options{})
	l.pool.memory = func() uint64 { return 1 << 30 }
	l.pool.step = time.Millisecond
	const want = "decoding takes more than 1ms of processor time"
	if _, err := l.Upload("", "s.proto", protoOf(5000)); fmt.Sprint(err) != want {
		t.Errorf("one step: %v", err)
	}
	l.pool.step = time.Minute
	l.pool.page = time.Millisecond
	if _, err := l.Upload("", "s.proto", protoOf(5000)); fmt.Sprint(err) != errBusy.Error() {
		t.Errorf("all steps: %v", err)
	}
}

func TestStepsUseUpTheAllowance(t *testing.T) {
	l := isolated(t, Options{})
	left := l.pool.allow()
	b := newBundle(newDocument("s.proto", "", protoOf(500)))
	_, err := l.pool.summarize(t.Context(), left, b)
	if used := l.pool.page - left.processor; err != nil || used < time.Millisecond {
		t.Errorf("%v used, %v", used, err)
	}
}

func TestPartsOfAPageShareOneTimeLimit(t *testing.T) {
	l := isolated(t, Options{DecoderArg: "hanging-decoder"})
	l.pool.wait = 10 * time.Millisecond
	data := bytes.Repeat([]byte{8, 1}, maxLocalBytes)
	part := Part{Codec: must(l.Codec("", Protobuf)), Data: data, Limit: 5}
	for _, s := range ShowAll(t.Context(), []Part{part, part, part}) {
		if s.Text != "08 01" || s.Problem != errBusy.Error() {
			t.Errorf("%+v", s)
		}
	}
}

func TestDecodersAreReusedAndReplaced(t *testing.T) {
	l := isolated(t, Options{Dir: "testdata/files"})
	use := func() {
		c := must(l.Codec("", orderType))
		data, err := c.Encode(t.Context(), protoText, "")
		if s := c.Show(t.Context(), data, 1000); s.Text != protoText {
			t.Errorf("%+v, %v", s, err)
		}
	}
	use()
	first := l.pool.idle[0]
	use()
	if len(l.pool.idle) != 1 || l.pool.idle[0] != first {
		t.Errorf("%d decoders", len(l.pool.idle))
	}
	first.cmd.Process.Kill()
	first.cmd.Wait()
	var users sync.WaitGroup
	for range 8 {
		users.Go(use)
	}
	users.Wait()
	if len(l.pool.idle) > maxDecoders {
		t.Errorf("%d decoders", len(l.pool.idle))
	}
}

func TestDecoderForgetsSchemasToStayWithinItsLimit(t *testing.T) {
	l := isolated(t, Options{})
	first := upload(t, l, `"int"`)
	symbols := strings.Repeat(`"a",`, 100_000)
	for i := 0; l.pool.idle[0].bundles[first.file.digest]; i++ {
		upload(t, l, fmt.Sprintf(`{"type":"enum","name":"E%d","symbols":[%s"b"]}`, i, symbols))
	}
	if s := first.Show(t.Context(), []byte{2}, 9); s.Text != "1" {
		t.Errorf("%+v", s)
	}
}

func TestAvroThatClaimsTooMuchIsCheap(t *testing.T) {
	nested := `"long"`
	for i := range 40 {
		nested = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s,`+
			`"default":{}},{"name":"b","type":"R%d","default":{}}]}`, i, nested, max(i-1, 0))
	}
	l := isolated(t, Options{})
	if _, err := upload(t, l, nested).Encode(t.Context(), "{}", ""); err == nil {
		t.Error("2^40 defaults are encoded")
	}
	c := upload(t, l, `{"type":"record","name":"N","fields":[{"name":"children",`+
		`"type":{"type":"array","items":["string","N"]}}]}`)
	level := string(binary.AppendVarint(nil, 897000)) + "\x02"
	data := strings.Repeat(level, 320) + strings.Repeat("\x01", 898500)
	s := c.Show(t.Context(), []byte(data), 9)
	if !strings.HasPrefix(s.Problem, "does not match") {
		t.Errorf("%+v", s)
	}
}

func BenchmarkPageOf50Records(b *testing.B) {
	l := isolated(b, Options{Dir: "testdata/files"})
	records := map[string][]byte{"order.avsc": avroOrder[5:], orderType: protoOrder}
	for choice, data := range records {
		parts := make([]Part, 50)
		for i := range parts {
			parts[i] = Part{Codec: must(l.Codec("", choice)), Data: data, Limit: 400}
		}
		b.Run(filepath.Base(choice), func(b *testing.B) {
			for b.Loop() {
				ShowAll(b.Context(), parts)
			}
		})
	}
}
