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

func TestAllowGrantsNoMoreThanTheName(t *testing.T) {
	o := Options{Program: "oncelog", Server: "h:1"}
	for _, c := range [][4]string{
		{"User:al", "topic", "orders", "oncelog allow al read orders --bootstrap-server h:1"},
		{"User:al", "topic", "write", "oncelog allow al read topic:write --bootstrap-server h:1"},
		{"User:-a", "group", "g", "oncelog allow --bootstrap-server h:1 -- -a read group:g"},
		{"User:al", "group", "g*", ""}, {"User:*", "group", "g", ""}, {"Role:a", "group", "g", ""},
	} {
		if got := o.allow(c[0], "READ", c[1], c[2]); got != c[3] {
			t.Errorf("%q: %s", c, got)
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
