package lines

import (
	"bufio"
	"io"
	"strings"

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

// Text converts the producer's input to UTF-8 if it begins with a byte order mark.
type Text struct {
	Raw     io.Reader
	text    io.Reader // nil before the first read
	Decoded string    // the name of the encoding, or ""
}

func (t *Text) Read(p []byte) (int, error) {
	if t.text == nil {
		buffered := bufio.NewReader(t.Raw)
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
			if t.Decoded == "" && strings.HasPrefix(string(first), e.mark) {
				t.text = e.encoding.NewDecoder().Reader(buffered)
				t.Decoded = e.name
			}
		}
	}
	return t.text.Read(p)
}
