package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTopicIsNamedUntilAPointHasIt(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	m := new(memory)
	for _, step := range []struct {
		denied      []string
		now, copied int64
		want        string
	}{
		{[]string{"pay"}, 1, 0, "hides it"},
		{nil, 3, 2, "still hid it"},
		{nil, 9, 2, "still hid it"},
		{nil, 10, 4, "[]"},
	} {
		m.noteDenials(step.denied, at(step.now), at(step.copied))
		if got := fmt.Sprint(m.denials()); !strings.Contains(got, step.want) {
			t.Errorf("at %d: got %s, want %s", step.now, got, step.want)
		}
	}
}

func TestManyTopicsHideNoNoteAboutTheMirror(t *testing.T) {
	var list notes
	for i := range 3 * maxNotes {
		list.add(fmt.Sprint("topic", i), -1, "text")
	}
	list.add("", -1, "the setting")
	for _, each := range []notes{list, bounded(list)} {
		got := fmt.Sprint(each)
		if len(each) > maxNotes+2 || !strings.Contains(got, "the setting") ||
			!strings.Contains(got, moreNotes) {
			t.Errorf("got %s", got)
		}
	}
}
