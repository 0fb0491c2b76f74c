package tools

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// wideEncodings has the encodings that a byte order mark announces, the longer marks first.
var wideEncodings = []struct {
	mark, name string
	encoding   encoding.Encoding
}{
	{"\xff\xfe\x00\x00", "UTF-32", utf32.UTF32(utf32.LittleEndian, utf32.ExpectBOM)},
	{"\x00\x00\xfe\xff", "UTF-32", utf32.UTF32(utf32.BigEndian, utf32.ExpectBOM)},
	{"\xff\xfe", "UTF-16", unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM)},
	{"\xfe\xff", "UTF-16", unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM)},
}

// textInput converts the producer's input to UTF-8 if it begins with a byte order mark.
type textInput struct {
	raw     io.Reader
	text    io.Reader // nil before the first read
	decoded string    // the name of the encoding, or ""
	noted   bool
}

func (t *textInput) Read(p []byte) (int, error) {
	if t.text == nil {
		buffered := bufio.NewReader(t.raw)
		t.text = buffered
		// Waiting for more bytes than this would hold back a short line from a terminal.
		first, err := buffered.Peek(1)
		if err != nil {
			return 0, err
		}
		if first[0] == 0 || first[0] >= 0xfe {
			first, _ = buffered.Peek(4)
		}
		for _, e := range wideEncodings {
			if t.decoded == "" && strings.HasPrefix(string(first), e.mark) {
				t.text = e.encoding.NewDecoder().Reader(buffered)
				t.decoded = e.name
			}
		}
	}
	return t.text.Read(p)
}

// clean removes a byte order mark, which any line can have after files were joined. It warns once
// about a line that may not be what the user means.
func (t *textInput) clean(c *command, line []byte) []byte {
	warn := func(text string) {
		t.noted = true
		c.notef("%s", text)
	}
	switch {
	case t.noted:
	case t.decoded != "":
		warn("The input is " + t.decoded + " by its byte order mark, and is sent as UTF-8.")
	case bytes.IndexByte(line, 0) >= 0:
		warn("Warning: the input has NUL bytes, and is sent unchanged. If it is UTF-16, save it " +
			"as UTF-8 or with a byte order mark.")
	case !utf8.Valid(line):
		warn("Warning: the input's encoding is not UTF-8. Its bytes are sent unchanged.")
	}
	return bytes.TrimPrefix(line, []byte("\ufeff"))
}
