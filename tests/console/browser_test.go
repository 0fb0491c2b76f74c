//go:build browser

package console

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

func TestBrowser(t *testing.T) {
	s := newStage(t)
	var more []string // for a second page
	for i := range 50 {
		more = append(more, fmt.Sprintf("sensor.%02d", i))
	}
	s.createTopics(1, more...)
	crawl := exec.CommandContext(t.Context(), "node", "crawl.js", s.URL())
	crawl.Stdout, crawl.Stderr = os.Stdout, os.Stderr
	s.check(crawl.Run())
}
