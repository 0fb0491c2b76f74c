package docs

import (
	"path/filepath"
	"regexp"
	"testing"
)

// An address takes the place of the node's own login, so such an example fails on a secured node.
func TestExamplesNameNoLocalAddress(t *testing.T) {
	local := regexp.MustCompile(`(?m)` +
		`oncelog .*(--bootstrap-server|-b) (localhost|127\.0\.0\.1):9092|` +
		`^[$ ]*oncelog [^|\n]*(--bootstrap-server|-b) (kafka|new)-1:9092|` +
		`oncelog (health|repair) --config server`)
	pages, _ := filepath.Glob("../../docs/*.md")
	for _, page := range pages {
		if found := local.FindString(read(t, "docs/"+filepath.Base(page))); found != "" {
			t.Errorf("%s: %s", page, found)
		}
	}
	if pages == nil {
		t.Error("there are no pages")
	}
}
