package host

import (
	"testing"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

func TestProbeCountsOnlyTruncatedCommittedRecords(t *testing.T) {
	fsys := vfs.NewMem()
	name := logdir.TruncatedName("t", 0, [16]byte{})
	for _, dir := range []string{
		name, logdir.TruncatedDir + "/" + name, logdir.SuffixedName("t", 0, logdir.StraySuffix),
	} {
		if err := fsys.MkdirAll("/data/"+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if d := probeDir(fsys, "/data", 0); d.Truncated != 1 || d.FirstTruncated != name {
		t.Errorf("%+v", d)
	}
}
