package cluster

import "testing"

// A log that retention has emptied has no last epoch, but all offsets below its end are committed.
func TestEmptiedLogRanksByItsOffset(t *testing.T) {
	for _, c := range []struct{ longer, shorter LogEnd }{
		{LogEnd{-1, 25}, LogEnd{2, 24}},
		{LogEnd{2, 26}, LogEnd{-1, 25}},
		{LogEnd{2, 25}, LogEnd{-1, 25}},
		{LogEnd{2, 24}, LogEnd{1, 25}},
		{LogEnd{-1, 0}, LogEnd{-1, -1}},
	} {
		if c.longer.compare(c.shorter) <= 0 || c.shorter.compare(c.longer) >= 0 {
			t.Errorf("%v does not rank above %v", c.longer, c.shorter)
		}
	}
}
