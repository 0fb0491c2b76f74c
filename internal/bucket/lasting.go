package bucket

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"oncelog/config"
)

// podVariable is set in the pods of the Helm chart. Elsewhere, a bucket that does not last may be
// that of a test.
const podVariable = "POD_CLAIM_TEMPLATE"

// CheckLasting returns an error if a pod would lose a bucket's directory when it is replaced. It
// also refuses the pod's own volume, unless the node has that bucket already and so may need it.
func CheckLasting(dir string, cfg *config.Broker, isNew bool) error {
	if dir == "" || os.Getenv(podVariable) == "" {
		return nil
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return fmt.Errorf("finding the volume of %s: %w", dir, err)
	}
	own := ""
	if isNew {
		own = resolved(cfg.MetadataHome())
	}
	return checkMounts(string(table), resolved(dir), own)
}

func resolved(dir string) string {
	if path, err := filepath.EvalSymlinks(dir); err == nil {
		return path
	}
	return filepath.Clean(dir)
}

// checkMounts judges dir by a mountinfo table. own is the node's directory, or "" to allow its
// volume.
func checkMounts(table, dir, own string) error {
	const advice = "put the bucket on a volume that outlasts the pod and its own volume"
	switch m := mountOf(table, dir); {
	case m.point == "/", m.kind == "tmpfs", strings.Contains(m.root, "kubernetes.io~empty-dir"):
		return fmt.Errorf("%s would be lost with this pod: %s", dir, advice)
	case own != "" && m == mountOf(table, own):
		return fmt.Errorf("%s would be lost with the node's data: %s", dir, advice)
	}
	return nil
}

// A mount shows the directory root of a file system at point.
type mount struct{ root, point, kind string }

// mountOf returns the innermost mount that has dir. Of two at one point, the later hides the other.
func mountOf(table, dir string) (found mount) {
	for line := range strings.Lines(table) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		kind, _, _ := strings.Cut(after, " ")
		if len(fields) < 5 {
			continue
		}
		m := mount{fields[3], strings.ReplaceAll(fields[4], `\040`, " "), kind}
		has := strings.HasPrefix(dir+"/", strings.TrimSuffix(m.point, "/")+"/")
		if has && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}
