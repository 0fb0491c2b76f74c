package mirror

import (
	"strings"
	"testing"
	"time"
)

func TestBrokersThatAreLeftAreNamed(t *testing.T) {
	var w whereabouts
	name := []string{"name:1"}
	w = w.from(name, time.Time{}).with([]string{"a:1"})
	if again := w.from(name, time.Now()); again.Brokers == nil || again.notCopied() != "" {
		t.Errorf("after a restart, the mirror has %+v", again)
	}
	now := time.Now()
	first := []string{"a:1"}
	wasDown := w.with([]string{"a:1", "c:1"}).with([]string{"c:1"})
	wasLeft := w.after("name:1", []string{"b:1"}, now)
	if !wasDown.mayFollow(first, time.Time{}, now) || wasLeft.mayFollow(first, time.Time{}, now) ||
		wasLeft.mayFollow(first, now, now) || !wasLeft.mayFollow(first, now, now.Add(moveDelay)) {
		t.Error("a broker that was down is not told from one that was left")
	}
	changed := w.from([]string{"other:1"}, time.Now())
	text := changed.after("other:1", first, now).notCopied()
	if changed.Brokers != nil || text != "" {
		t.Errorf("with another name of the same brokers, it has %+v and says %q", changed, text)
	}
	text = changed.after("other:1", []string{"b:1"}, now).notCopied()
	if !strings.Contains(text, "what a:1") {
		t.Errorf("with other brokers, it says %q", text)
	}
}

func TestOnlyAKnownBrokerRetiresAnother(t *testing.T) {
	// A step is the responder, a colon, and the brokers that it lists.
	for steps, want := range map[string]string{
		"name:ab a:a":                 "",
		"name:ab name:ab a:abc c:bc":  "",
		"name:ab c:abc a:abc b:abc":   "",
		"name:ab c:abc b:abc c:bc":    "a",
		"name:ab name:bc":             "a",
		"name:ab name:bc c:c":         "a and b",
		"name:ab name:abc c:c":        "a and b",
		"name:ab a:c":                 "a and b",
		"name:ab a:a b:b":             "a",
		"name:ab a:a b:b a:ab b:b":    "a",
		"name:abc a:bc b:bc":          "",
		"name:a name:b a:ab":          "a",
		"name:ab name:b b:b b:ab b:b": "a",
	} {
		var w whereabouts
		for step := range strings.FieldsSeq(steps) {
			responder, brokers, _ := strings.Cut(step, ":")
			w = w.after(responder, strings.Split(brokers, ""), time.Time{})
		}
		named, _, _ := strings.Cut(strings.TrimPrefix(w.notCopied(), "what "), " may have")
		if strings.ReplaceAll(named, ", ", " and ") != want {
			t.Errorf("after %s, the mirror names %q", steps, named)
		}
	}
}
