package flex

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
)

type sample struct {
	key   string
	name  *string
	list  []int32
	inner string // tag 0, a struct
	long  string // tag 3
}

func (s sample) encode() []byte {
	var w Writer
	w.KeyString(s.key)
	w.Optional(s.name)
	w.Int32s(s.list)
	w.Tags()
	w.Tag(0, s.inner != "", func() {
		w.Text(s.inner)
		w.Tags()
	})
	w.Tag(3, s.long != "", func() { w.Text(s.long) })
	return w.Buf
}

func decode(data []byte) (s sample, err error) {
	r := Reader{Src: data}
	s = sample{key: r.KeyString(), name: r.Optional(), list: r.Int32s()}
	r.Tags(func(tag uint64) bool {
		switch tag {
		case 0:
			s.inner = r.Text()
			r.Tags(nil)
		case 3:
			s.long = r.Text()
		}
		return tag == 0 || tag == 3
	})
	return s, r.Err
}

func TestTagsMayContainStructs(t *testing.T) {
	got := hex.EncodeToString(sample{key: "k", list: []int32{7}, inner: "a", long: "b"}.encode())
	if want := "00016b" + "00" + "0200000007" + "02" + "0003026100" + "03020262"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestUnknownTagsAreSkipped(t *testing.T) {
	data, _ := hex.DecodeString("0000" + "00" + "01" + "02" + "0102ffff" + "03020262")
	if s, err := decode(data); err != nil || s.long != "b" {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestEveryTruncationFails(t *testing.T) {
	data := sample{"k", new("n"), []int32{1, 2}, "a", strings.Repeat("b", 200)}.encode()
	for n := range data {
		if _, err := decode(data[:n]); err == nil {
			t.Errorf("%d of %d bytes were accepted", n, len(data))
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(sample{"k", new(""), []int32{1, 2}, "a", strings.Repeat("b", 200)}.encode())
	f.Add([]byte("\xff\xff\x00\xff\xff\xff\xff\x0f"))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := decode(data)
		if err != nil {
			return
		}
		if again, err := decode(s.encode()); err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v came back as %+v, %v", s, again, err)
		}
	})
}
