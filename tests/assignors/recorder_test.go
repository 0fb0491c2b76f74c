package assignors

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

var libs = flag.String("libs", "", "the directory of Kafka's jars; makes the tests record")

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// A recorder is a running Recorder.java. Its commands are:
//
//	reset   forget all groups and topics
//	topic   create, grow or delete a topic
//	68, 69  answer the body of a request in version 1
//	simple  run the assignor of share groups
//	sticky  run the assignor of streams groups
type recorder struct {
	t   *testing.T
	in  io.Writer
	out *json.Decoder
}

// startRecorder returns nil without -libs.
func startRecorder(t *testing.T) *recorder {
	if *libs == "" {
		return nil
	}
	cmd := exec.Command("java", "-Xmx400M", "-XX:+UseSerialGC", "-cp", *libs+"/*", "Recorder.java")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		must(t, cmd.Wait())
	})
	return &recorder{t, in, json.NewDecoder(bufio.NewReader(out))}
}

func (r *recorder) call(command string, argument, result any) {
	text, err := json.Marshal(argument)
	must(r.t, err)
	_, err = fmt.Fprintf(r.in, "%s %s\n", command, text)
	must(r.t, err)
	must(r.t, r.out.Decode(result))
}

func (r *recorder) reset() { r.call("reset", nil, new(bool)) }

func (r *recorder) setTopic(t *topic) { r.call("topic", t, new(bool)) }

func (r *recorder) request(req kmsg.Request) kmsg.Response {
	req.SetVersion(1)
	var body []byte
	r.call(fmt.Sprint(req.Key()), req.AppendTo(nil), &body)
	resp := req.ResponseKind()
	must(r.t, resp.ReadFrom(body))
	return resp
}

// A corpus is a compressed text with a line for each seed.
func readCorpus(t *testing.T, name string, seeds int) []string {
	data, err := os.ReadFile("testdata/" + name + ".txt.gz")
	must(t, err)
	r, err := gzip.NewReader(bytes.NewReader(data))
	must(t, err)
	text, err := io.ReadAll(r)
	must(t, err)
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if len(lines) != seeds {
		t.Fatalf("%s has %d lines, want %d", name, len(lines), seeds)
	}
	return lines
}

func writeCorpus(t *testing.T, name string, lines []string) {
	var data bytes.Buffer
	w, err := gzip.NewWriterLevel(&data, gzip.BestCompression)
	must(t, err)
	fmt.Fprintln(w, strings.Join(lines, "\n"))
	must(t, w.Close())
	must(t, os.WriteFile("testdata/"+name+".txt.gz", data.Bytes(), 0o644))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
