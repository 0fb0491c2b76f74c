package mirror

import (
	"strings"
	"testing"
	"time"
)

// afterLayouts applies steps of the form responder:brokers. A broker is a letter, which is also its
// address. A capital is a broker with another id at the address of the small letter.
func afterLayouts(w whereabouts, steps string) whereabouts {
	for step := range strings.FieldsSeq(steps) {
		responder, brokers, _ := strings.Cut(step, ":")
		l := &layout{from: responder, brokers: map[int32]string{}}
		for _, id := range brokers {
			l.brokers[id] = strings.ToLower(string(id))
		}
		w = w.after(l, time.Time{})
	}
	return w
}

func TestOnlyAKnownBrokerRetiresAnother(t *testing.T) {
	for steps, want := range map[string]string{
		"name:ab a:a":                "",
		"name:ab name:ab a:abc c:bc": "",
		"name:ab c:abc a:abc b:abc":  "",
		"name:abc a:bc b:bc":         "",
		"name:ab a:a b:b a:ab b:b":   "", // all stop, and start in another order
		"name:ab a:a b:b":            "a",
		"name:ab c:abc b:abc c:bc":   "a",
		"name:ab name:bc":            "a",
		"name:ab name:bc c:c":        "a, b",
		"name:ab name:abc c:c":       "a, b",
		"name:ab a:c":                "a, b",
		"name:ab name:b b:ab b:b":    "a",
		"name:a name:b b:Ab a:Ab":    "a",
		"name:ab a:Aab a:Aab a:A":    "a, b",
		"name:ab a:Ab":               "a",
	} {
		text := afterLayouts(whereabouts{}, steps).notCopied()
		named, _, _ := strings.Cut(strings.TrimPrefix(text, "what "), " may have")
		if named != want {
			t.Errorf("after %s, the mirror names %q", steps, named)
		}
	}
}

func TestOnlyABrokerThatWasDownIsFollowedAtOnce(t *testing.T) {
	now := time.Now()
	first := []string{"a"}
	wasDown := afterLayouts(whereabouts{}, "name:ac c:c")
	wasLeft := afterLayouts(whereabouts{}, "name:a name:b")
	if !wasDown.mayFollow(first, time.Time{}, now) || wasLeft.mayFollow(first, time.Time{}, now) ||
		wasLeft.mayFollow(first, now, now) || !wasLeft.mayFollow(first, now, now.Add(moveDelay)) {
		t.Error("a broker that was down is not told from one that was left")
	}
}

func TestAnotherBootstrapAddressIsFollowed(t *testing.T) {
	name := []string{"name"}
	w := afterLayouts(whereabouts{}.from(name, time.Time{}), "name:a")
	if again := w.from(name, time.Now()); again.Brokers == nil || again.notCopied() != "" {
		t.Errorf("after a restart, the mirror has %+v", again)
	}
	changed := w.from([]string{"other"}, time.Now())
	if text := afterLayouts(changed, "other:a").notCopied(); changed.Brokers != nil || text != "" {
		t.Errorf("with another name of the same brokers, it has %+v and says %q", changed, text)
	}
	if text := afterLayouts(changed, "other:b").notCopied(); !strings.Contains(text, "what a ") {
		t.Errorf("with other brokers, it says %q", text)
	}
}
