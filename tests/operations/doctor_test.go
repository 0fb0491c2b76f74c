package operations

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"oncelog/internal/testenv"
)

func TestDoctorChecksEveryNodeOrAStoppedOne(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t)
	o.awaitFindings("doctor", `ok +address +node 3 `, `ok +links +node 2 `, `fsync +node 1 `,
		`ok +features +all `)
	on(t, c.Nodes[0]).awaitFindings("doctor --json", `"check": ?"links"`)

	(&operator{t: t}).run("doctor --set log.dirs="+os.DevNull+"/data", 1,
		`failure +disk +node 1 .*cannot be written`, "not running")
}

// awaitFindings ignores the exit code, which depends on this machine's disk and memory.
func (o *operator) awaitFindings(line string, patterns ...string) {
	o.t.Helper()
	testenv.Eventually(o.t, timeout, func() error {
		out, _ := o.try(line, "", 0)
		for _, p := range patterns {
			if !regexp.MustCompile(p).MatchString(out) {
				return fmt.Errorf("no %q in\n%s", p, out)
			}
		}
		return nil
	})
}
