package explain

import (
	"os/exec"
	"strings"
	"testing"

	"oncelog/internal/prose"
	"oncelog/survey/surveytest"
)

func TestAShellReadsEachNameAsOneWord(t *testing.T) {
	for _, name := range []string{
		"a b", "it's", "$(false)", "`false`", "*", "~", "=x", "a\nb'; false", "\x1b[2J", "\xff",
		"é\u202e1",
	} {
		word := shellWord(name)
		out, err := exec.Command("bash", "-c", "printf '<%s>' "+word).Output()
		if string(out) != "<"+name+">" || prose.Visible(word) != word {
			t.Errorf("%q is written %s and read as %q, %v", name, word, out, err)
		}
	}
	o := Options{Program: "oncelog", Server: "h:1"}
	got := o.command("a", "-x", "--topic", "-y")
	if got != "oncelog a --topic=-y --bootstrap-server h:1 -- -x" {
		t.Error(got)
	}
	if got := o.command("a", "\x00"); got != "" {
		t.Errorf("%q", got)
	}
}

func TestNamesStayTextInATerminal(t *testing.T) {
	const name = "a\x1b[2J\r\u202e"
	onStage(t, nil, func(s *stage) {
		s.write(1)
		surveytest.Commit(s, s.admin, name, orders, 0)
		c := s.consumer(classic, name)
		c.topics = []string{name}
		c.start()
		c.leave(name)
		c.start()
		for _, group := range []string{name, name + "x", "g"} {
			_, out := s.explain(s.admin, Group, group)
			if strings.ContainsAny(out, "\x1b\r\u202e") {
				s.Errorf("%q", out)
			}
		}
	})
}
