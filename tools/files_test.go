package tools

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"oncelog/internal/lines"
)

func TestOffsetsFileAsPeopleSaveIt(t *testing.T) {
	const read = "map[t-0:3 u-1:7]"
	for text, want := range map[string]string{
		"t,0,3\nu,1,7":                                                read,
		"\n\nt;0;3;\r;;;\ru ; 1 ; 7\r":                                read,
		"g\tt\t0\t3\nother\tt\t0\t9\ng\tu\t1\t7\n":                    read,
		"sep=;\r\n\"t\";\"0\";\"3\"\r\n# a note\r\nu;1;7":             read,
		"Offsets, today\n\nTOPIC,Offset,Partition ID\nt,3,0\nu,7,1":   read,
		"GROUP  TOPIC  PARTITION  NEW-OFFSET\ng  t  0  3\ng  u  1  7": read,
		",topic,partition,offset,note\n,t,0,3,x\n,u,1,7":              read,

		"t,0,3\nu,1,7,000":                              "line 2: 'u,1,7,000' is not",
		"t;0;3\nu;1;7.000":                              "line 2: 'u;1;7.000' is not",
		"topic,partition,offset\nu,1,7,000":             "line 2",
		"Thema,Offset,Partition\nt,3,0":                 "line 1: 'Thema,Offset,Partition' is not",
		"group,topic,partition,offset\ng,t,0,5\n,t,1,7": "line 3: ',t,1,7' has an empty cell",
		"topic,partition,offset,Groups\nt,0,5,other":    "map[] <nil>",
		"t,0,5x\ntopic,partition,offset\nt,1,3":         "line 1",
		"t,0,1,000":                                     "a comma within",
		"t,0,3\nt,0,4":                                  "line 2: 't,0,4' contradicts",
		"topic,partition,offset\nt,0,\nu,1,7":           "line 2",
	} {
		name := filepath.Join(t.TempDir(), "offsets.csv")
		os.WriteFile(name, []byte(text), 0o600)
		positions, err := readResetFile(name, "g")
		offsets := map[string]int64{}
		for p, at := range positions {
			offsets[fmt.Sprint(p)] = at
		}
		if got := fmt.Sprint(offsets, err); !strings.Contains(got, want) {
			t.Errorf("%q: %s", text, got)
		}
	}
}

func TestProducerInputAsPeopleSaveIt(t *testing.T) {
	for _, c := range []struct{ input, lines, note string }{
		{"\ufeffä\r\n\ufeffb\rc\n", "ä|b|c", ""},
		{"\xff\xfe\xe4\x00\r\x00\n\x00b\x00", "ä|b", "UTF-16"},
		{"\xfe\xff\x00\xe4\x00\n", "ä", "UTF-16"},
		{"\xff\xfe\x00\x00a\x00\x00\x00", "a", "UTF-32"},
		{"a\x00\n\x00", "a\x00|\x00", "If it is UTF-16"},
		{"a\n\xe4\n\xff", "a|\xe4|\xff", "not UTF-8"},
	} {
		var notes strings.Builder
		var got []string
		cmd := &command{stdout: bufio.NewWriter(io.Discard), stderr: &notes}
		raw := iotest.OneByteReader(strings.NewReader(c.input))
		input := &producerInput{Text: lines.Text{Raw: raw}}
		err := lines.Read(t.Context(), input, lines.AnyEnd, 100, func(line []byte) error {
			got = append(got, string(input.clean(cmd, line)))
			return nil
		}, func() error { return nil })
		if err != nil || !slices.Equal(got, strings.Split(c.lines, "|")) ||
			!strings.Contains(notes.String(), c.note) ||
			strings.Count(notes.String(), "\n") != min(len(c.note), 1) {
			t.Errorf("%q: %q, %q, %v", c.input, got, &notes, err)
		}
	}
}
