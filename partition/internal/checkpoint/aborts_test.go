package checkpoint

import (
	"bytes"
	"reflect"
	"testing"

	"oncelog/internal/vfs"
)

// A file is accepted only in its exact form, and what is salvaged from another can be written.
func FuzzReadAborts(f *testing.F) {
	f.Add(Aborts{{Topic: "t", Index: 1}: {0: 2, 70: 1}}.Format())
	f.Add([]byte("0\n2\nt 0 0 1\nt 0 7"))
	f.Fuzz(func(t *testing.T, data []byte) {
		read := func(data []byte) (Aborts, error) {
			fsys := vfs.NewMem()
			if err := vfs.ReplaceFile(fsys, "/"+AbortsFile, data); err != nil {
				t.Fatal(err)
			}
			return ReadAborts(fsys, "/"+AbortsFile)
		}
		a, err := read(data)
		if exact := bytes.Equal(a.Format(), data); exact != (err == nil) {
			t.Errorf("exact: %t, error: %v", exact, err)
		}
		if again, err := read(a.Format()); err != nil || !reflect.DeepEqual(again, a) {
			t.Errorf("wrote %v, read %v, %v", a, again, err)
		}
	})
}
