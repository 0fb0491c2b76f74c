package mirror

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestSourceThatCannotBeWatchedIsNamed(t *testing.T) {
	refused := kerr.SaslAuthenticationFailed
	for name, c := range map[string]struct {
		forced, last bool
		before       string
		err          error
		want         string
	}{
		"refused":                    {err: refused, want: refused.Error()},
		"refused after a forced one": {forced: true, err: refused, want: refused.Error()},
		"seen again":                 {before: "refused"},
		"the first reason stays":     {before: "first", err: refused, want: "first"},
		"restarting":                 {err: io.EOF},
		"a leader is away":           {err: errPartlySeen},
		"down at the end":            {last: true, err: io.EOF, want: "EOF"},
		"dead, as expected":          {forced: true, last: true, err: io.EOF},
	} {
		p := plan{Watched: c.last}
		p.Forced = c.forced
		p.Unwatched = c.before
		if got := p.unwatchedAfter(c.err); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
