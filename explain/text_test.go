package explain

import (
	"strings"
	"testing"

	"oncelog/survey/surveytest"
)

func TestACommandHasExactlyItsNamesOrIsLeftOut(t *testing.T) {
	o := Options{Program: "oncelog", Server: "h:1"}
	got := o.command("a", new("-x"), flag{"--topic", "-y"}, flag{"--all"}, flag{"--group", `a\b`})
	if got != `oncelog a --topic=-y --all --group 'a'\\'b' --bootstrap-server h:1 -- -x` {
		t.Error(got)
	}
	for _, name := range []string{"", "*", "* ", " a", "User:*", "\x00", "a\nb", "\xff", "\ufffd"} {
		if got := o.command("kafka-acls", nil, flag{"--group", name}); got != "" {
			t.Errorf("%q: %s", name, got)
		}
	}
}

func TestNamesStayTextInATerminal(t *testing.T) {
	const name = "a\x1b[2J\r\u202e"
	runScenario(t, nil, func(s *scenario) {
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
