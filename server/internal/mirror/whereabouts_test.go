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
	wasLeft := w.leaving(now).with([]string{"b:1"})
	if !wasDown.mayFollow(first, time.Time{}, now) || wasLeft.mayFollow(first, time.Time{}, now) ||
		wasLeft.mayFollow(first, now, now) || !wasLeft.mayFollow(first, now, now.Add(moveDelay)) {
		t.Error("a broker that was down is not told from one that was left")
	}
	changed := w.from([]string{"other:1"}, time.Now())
	if text := changed.with([]string{"a:1"}).notCopied(); changed.Brokers != nil || text != "" {
		t.Errorf("with another name of the same brokers, it has %+v and says %q", changed, text)
	}
	if text := changed.with([]string{"b:1"}).notCopied(); !strings.Contains(text, "what a:1") {
		t.Errorf("with other brokers, it says %q", text)
	}
}
