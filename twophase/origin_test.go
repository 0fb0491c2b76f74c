package twophase

import "testing"

func TestOnlyTheWritersDatabaseDecides(t *testing.T) {
	const (
		own    = "aaaaaaaaaaaa"
		other  = "bbbbbbbbbbbb"
		legacy = "shop-ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	)
	foreign := newID("shop", other)
	for _, c := range []struct {
		name, id, row string
		want          bool
	}{
		{"its own, without a row", newID("shop", own), "", true},
		{"the original of a dump", foreign, foreign, false},
		{"after a takeover", foreign, takeoverID(foreign, own), true},
		{"a copy of a takeover", foreign, takeoverID(foreign, "cccccccccccc"), false},
		{"a takeover of another writer", newID("shop", other), takeoverID(foreign, own), false},
		{"another application", newID("shop-eu", own), "", false},
		{"v0.5.0", legacy, legacy, true},
		{"v0.5.0, without a row", legacy, "", false},
	} {
		v := view{"shop", own, map[string]row{c.row: {}}}
		if got := v.decides(transaction{c.id, 0}); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}

func TestTakeoverCoversOneTransaction(t *testing.T) {
	const own = "aaaaaaaaaaaa"
	for _, id := range []string{newID("shop", "bbbbbbbbbbbb"), "shop-ABCDEFGHIJKLMNOPQRSTUVWXYZ"} {
		v := view{"shop", own, map[string]row{id: {}, takeoverID(id, own): {epoch: 3}}}
		for epoch := range int16(5) {
			if got := v.decides(transaction{id, epoch}); got != (epoch == 3) {
				t.Errorf("%s, epoch %d: got %t", id, epoch, got)
			}
		}
	}
}
