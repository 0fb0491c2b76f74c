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
		{"after a takeover", foreign, takeoverID("shop", other, own), true},
		{"a copy of a takeover", foreign, takeoverID("shop", other, "cccccccccccc"), false},
		{"another application", newID("shop-eu", own), "", false},
		{"v0.5.0", legacy, legacy, true},
		{"v0.5.0, without a row", legacy, "", false},
	} {
		v := view{"shop", own, map[string]row{c.row: {}}}
		if got := v.decides(c.id); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
