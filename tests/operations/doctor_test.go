package operations

import (
	"os"
	"regexp"
	"testing"
)

// The exit code with a running cluster depends on this machine, so only the findings are compared.
func TestDoctorChecksEveryNodeOrAStoppedOne(t *testing.T) {
	c, o := startCluster(t)
	out, _ := o.try("doctor", "", 0)
	wantMatches(t, out, `ok +address +node 3 `, `ok +links +node 2 `, `fsync +node 1 `,
		`ok +features +all `)
	out, _ = on(t, c.Nodes[0]).try("doctor --json", "", 0)
	wantMatches(t, out, `"check": ?"links"`)

	(&operator{t: t}).run("doctor --set log.dirs="+os.DevNull+"/data", 1,
		`failure +disk +node 1 .*cannot be written`, "not running")
}

func wantMatches(t *testing.T, out string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(out) {
			t.Errorf("no %q in\n%s", p, out)
		}
	}
}
